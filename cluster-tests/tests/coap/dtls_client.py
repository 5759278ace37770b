"""DTLS clients with a pre-shared key, using the system's OpenSSL. One process can hold thousands."""

import ctypes

from cluster import KEY

POINTER = ctypes.c_void_p
OPENSSL = ctypes.CDLL("libssl.so.3")
for function in ("DTLS_client_method", "SSL_CTX_new", "SSL_new", "BIO_new", "BIO_s_mem"):
    getattr(OPENSSL, function).restype = POINTER
WANT_READ, SET_MTU, HANDLE_TIMEOUT, NO_QUERY_MTU = 2, 17, 74, 1 << 12
BUFFER = ctypes.create_string_buffer(4_096)
# PSK identities by the address of their SSL object.
IDENTITIES = {}


@ctypes.CFUNCTYPE(ctypes.c_uint, POINTER, POINTER, POINTER, ctypes.c_uint, POINTER, ctypes.c_uint)
def login(ssl, _hint, identity, _identity_max, key, _key_max):
    ctypes.memmove(identity, IDENTITIES[ssl], len(IDENTITIES[ssl]) + 1)
    ctypes.memmove(key, KEY.encode(), len(KEY))
    return len(KEY)


CONTEXT = POINTER(OPENSSL.SSL_CTX_new(POINTER(OPENSSL.DTLS_client_method())))
OPENSSL.SSL_CTX_set_cipher_list(CONTEXT, b"PSK-AES128-CCM8:@SECLEVEL=0")
OPENSSL.SSL_CTX_set_psk_client_callback(CONTEXT, login)


def new_ssl(identity):
    ssl = OPENSSL.SSL_new(CONTEXT)
    IDENTITIES[ssl] = identity.encode()
    return POINTER(ssl)


class DtlsClient:
    """A session that passes its datagrams to `send`. Creating it starts the handshake."""

    def __init__(self, identity, send):
        self.send, self.ssl, self.is_closed = send, new_ssl(identity), False
        self.input, self.output = (POINTER(OPENSSL.BIO_new(POINTER(OPENSSL.BIO_s_mem()))) for _ in range(2))
        OPENSSL.SSL_set_bio(self.ssl, self.input, self.output)
        OPENSSL.SSL_set_options(self.ssl, ctypes.c_uint64(NO_QUERY_MTU))
        OPENSSL.SSL_ctrl(self.ssl, SET_MTU, ctypes.c_long(1_200), None)
        OPENSSL.SSL_connect(self.ssl)
        self.flush()

    def __del__(self, free=OPENSSL.SSL_free):
        free(self.ssl)

    def is_open(self):
        return not self.is_closed and OPENSSL.SSL_is_init_finished(self.ssl)

    def retransmit_if_due(self):
        OPENSSL.SSL_ctrl(self.ssl, HANDLE_TIMEOUT, ctypes.c_long(0), None)
        self.flush()

    def write(self, plaintext):
        if self.is_open():
            OPENSSL.SSL_write(self.ssl, plaintext, len(plaintext))
            self.flush()

    def read(self, datagram):
        """Returns the plaintexts of a datagram."""
        OPENSSL.ERR_clear_error()
        OPENSSL.BIO_write(self.input, datagram, len(datagram))
        plaintexts = []
        while (length := OPENSSL.SSL_read(self.ssl, BUFFER, len(BUFFER))) > 0:
            plaintexts.append(BUFFER[:length])
        self.is_closed |= OPENSSL.SSL_get_error(self.ssl, length) != WANT_READ
        self.flush()
        return plaintexts

    def flush(self):
        if (length := OPENSSL.BIO_read(self.output, BUFFER, len(BUFFER))) > 0:
            self.send(BUFFER[:length])
