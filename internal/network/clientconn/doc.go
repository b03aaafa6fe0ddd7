// Package clientconn is the connection of one client in layers: the socket with an optional PROXY
// header, TLS, and DEFLATE.
//
// An idle [Conn] keeps no buffer, except for the decompressor after COMPRESS.
//
// The package has its own DEFLATE decoder (RFC 1951), which returns each byte as soon as its bits
// have arrived. RFC 4978 allows any kind of flush, and mbsync uses zlib's Z_PARTIAL_FLUSH. The
// decoders of the standard library and of klauspost/compress return such data only when a later
// block begins, so client and server would wait for each other. A fuzz target compares the decoder
// with the standard library's.
package clientconn
