// Package imapwire is the grammar of IMAP from the server's side: a [Decoder] turns a client's octets
// into typed commands, and an [Encoder] appends responses to a buffer. The package follows RFC
// 9051, and for older clients also RFC 3501 where the two differ. Comments name the extensions that
// add a type or field. The package knows neither mailboxes nor sessions, and keeps no state beyond
// one command.
//
// # Reading commands
//
// The connection owns the bufio.Reader and lends it to the Decoder:
//
//	cmd, err := dec.Command()      // tag and name
//	switch cmd.Name {
//	case "SELECT":
//		args, err := dec.Select()  // the arguments, up to and including CRLF
//	...
//	dec.Discard()                  // after any error: skip the rest of the command
//
// Each method that reads arguments starts after the command's name and, on success, has read the
// command's CRLF. Only [Decoder.Append] stops earlier, because it returns the message as a stream.
// [Decoder.End] reads commands without arguments.
//
// A *[SyntaxError], *[TooBigError] or *[BadCharsetError] concerns this command only: the caller
// answers it and continues with [Decoder.Discard], unless the error has Desync set. Any other error
// comes from the reader or from the Continue callback and ends the connection.
//
// # Memory
//
// An announced size allocates no memory: the buffers of lines and literals grow as octets arrive,
// within [Limits]. Returned strings are copies. Between commands a Decoder holds no buffer.
package imapwire
