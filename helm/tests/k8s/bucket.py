"""An in-memory object store without authentication, with the subset of S3 that backups need: `python3 bucket.py ADDRESS PORT`."""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

objects, uploads = {}, {}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def asked(self):
        """Returns the object's name, and the query with one value for each key."""
        url = urlsplit(self.path)
        return url.path, {key: values[0] for key, values in parse_qs(url.query, keep_blank_values=True).items()}

    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def answer(self, status=200, content=b"", **headers):
        self.send_response(status)
        for name, value in {"etag": '"e"', "last-modified": "Thu, 01 Jan 2026 00:00:00 GMT", "content-length": len(content), **headers}.items():
            self.send_header(name.replace("_", "-"), str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    def do_GET(self):
        content = objects.get(self.asked()[0])
        if content is None:
            return self.answer(404, b"<Error><Code>NoSuchKey</Code></Error>")
        if wanted := self.headers.get("Range"):
            first, last = wanted.removeprefix("bytes=").split("-")
            part = content[int(first) : int(last) + 1]
            return self.answer(206, part, content_range=f"bytes {first}-{int(first) + len(part) - 1}/{len(content)}")
        return self.answer(content=content)

    do_HEAD = do_GET

    def do_PUT(self):
        name, query = self.asked()
        if "uploadId" in query:
            uploads[query["uploadId"]][int(query["partNumber"])] = self.body()
        else:
            objects[name] = self.body()
        self.answer()

    def do_POST(self):
        name, query = self.asked()
        self.body()
        if "uploads" in query:
            upload = f"upload-{len(uploads)}"
            uploads[upload] = {}
            return self.answer(content=f"<InitiateMultipartUploadResult><UploadId>{upload}</UploadId></InitiateMultipartUploadResult>".encode())
        objects[name] = b"".join(part for _, part in sorted(uploads[query["uploadId"]].items()))
        return self.answer(content=b'<CompleteMultipartUploadResult><ETag>"e"</ETag></CompleteMultipartUploadResult>')

    def do_DELETE(self):
        uploads[self.asked()[1]["uploadId"]].clear()
        self.answer(204)


if __name__ == "__main__":
    ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
