//! Quirks of real devices: violations of the standard, and unusual choices that it permits.

/// The quirks of a device, all off by default. Each field describes what the device does if the field is true.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quirks {
    // HTTP.
    /// Never returns the cookie.
    pub no_cookie: bool,
    /// Returns the cookie with its attributes.
    pub cookie_with_attributes: bool,
    /// Returns the cookie after a load balancer's cookie.
    pub cookie_among_others: bool,
    /// Returns the cookie in RFC 2109 syntax, preceded by `$Version`.
    pub old_cookie: bool,
    /// Sends credentials with the Inform only.
    pub login_once: bool,
    /// Has no credentials, and never responds to a challenge.
    pub stops_at_challenge: bool,
    /// Opens a new connection after a 401.
    pub new_connection_after_challenge: bool,
    /// Starts a session with the previous session's nonce.
    pub old_nonce: bool,
    /// Leaves qop, nc and cnonce out of its digest.
    pub digest_without_qop: bool,
    /// Does not count requests: nc is always 1.
    pub constant_nc: bool,
    /// Sends a digest with an empty uri.
    pub empty_uri: bool,
    /// Sends Basic credentials preemptively.
    pub basic: bool,
    /// Sends messages in chunks, with `Expect: 100-continue`.
    pub chunks: bool,
    /// Compresses its messages until the server responds with 415.
    pub compresses: bool,
    /// Disconnects when it receives a chunked message.
    pub hangs_up_at_chunks: bool,

    // Messages.
    /// Uses unusual prefixes for namespaces.
    pub odd_prefixes: bool,
    /// Writes ISO-8859-1.
    pub latin: bool,
    /// Declares no namespaces.
    pub no_namespaces: bool,
    /// Sends no `cwmp:ID`.
    pub no_id: bool,
    /// Puts spaces around names, keys and ids.
    pub spaces_in_keys: bool,
    /// Disconnects when a message starts with an XML declaration.
    pub hangs_up_at_declaration: bool,

    // Parameters.
    /// Sends no `Value` for a parameter that is empty.
    pub no_empty_values: bool,
    /// Declares the type of every value as just `xsd:`.
    pub nameless_types: bool,
    /// Sends a control character at the end of each text.
    pub control_characters: bool,
    /// Writes and accepts booleans as 0 and 1 only.
    pub numeric_booleans: bool,
    /// Rejects times with milliseconds.
    pub whole_seconds: bool,
    /// Lists everything below a path, regardless of NextLevel.
    pub lists_everything: bool,
    /// Rejects GetParameterNames without a path.
    pub no_empty_path: bool,
    /// Returns an empty list if one of the names is unknown.
    pub empty_list_for_unknown_name: bool,
    /// Disconnects if one of the names is unknown.
    pub hangs_up_at_unknown_name: bool,
    /// Rejects requests that have more names than this with fault 9002; 0: no limit.
    pub names_max: usize,
    /// Disconnects instead of returning a fault when a request exceeds `names_max`.
    pub hangs_up_above_names_max: bool,

    // Sessions.
    /// Sends an empty request before the Inform.
    pub empty_request_first: bool,
    /// Abandons each session at the first RPC, and starts another one.
    pub second_inform: bool,
    /// Responds to an unknown RPC with an empty request.
    pub empty_request_for_unknown_rpc: bool,
    /// Reboots immediately on request, so later RPCs of the session are lost.
    pub restarts_at_once: bool,
    /// Exits its process on a reboot: connection requests fail until the device listens again, at a different address.
    pub exits_at_restart: bool,

    // Transfers.
    /// Forgets transfers in progress when it reboots.
    pub restart_ends_transfers: bool,
    /// Fails every download with 9010.
    pub downloads_fail: bool,
    /// Never reports that a transfer is complete.
    pub no_transfer_complete: bool,
    /// Sends TransferComplete without CommandKey and times.
    pub empty_transfer_complete: bool,
    /// Sends TransferComplete, but not the events of a transfer.
    pub no_transfer_events: bool,

    // Connection requests.
    /// Recognizes credentials only if the header starts exactly with `Authorization: Digest `.
    pub exact_authorization: bool,
    /// Writes its challenge over several lines, with bare line feeds, and ends it by closing the connection.
    pub folded_challenge: bool,
    /// Accepts new credentials for connection requests, but keeps using the factory credentials.
    pub keeps_credentials: bool,
    /// Responds to every connection request with 401.
    pub refuses_connection_requests: bool,
    /// Requests a digest without qop, and rejects one with qop, nc or cnonce.
    pub challenge_without_qop: bool,
    /// Adds an opaque value to its challenge, which the caller must echo.
    pub challenge_with_opaque: bool,
    /// Writes its challenge without commas.
    pub challenge_without_commas: bool,
    /// Requests Basic authentication.
    pub basic_challenge: bool,
    /// Rejects a cnonce with more than 8 characters.
    pub short_cnonce: bool,
}
