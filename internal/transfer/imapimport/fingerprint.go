package imapimport

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"io"
	"strings"
)

// A fingerprint identifies a message by its content, for cases in which its UID is unknown.
type fingerprint [8]byte

// maxHeader is the number of bytes in which fingerprintOf looks for header fields.
const maxHeader = 256 << 10

// fingerprintOf reads a message to its end and returns its fingerprint. If the message was
// delivered, the fingerprint consists of its Message-ID and Received fields. These stay the same
// even on servers that rewrite MIME parts. Drafts and sent mail have no Received fields, so their
// fingerprint is a hash of all bytes.
func fingerprintOf(r io.Reader) (fingerprint, error) {
	f, err := fingerprintOfIntact(r)
	if err == nil {
		_, err = io.Copy(io.Discard, r)
	}
	return f, err
}

// fingerprintOfIntact is fingerprintOf for a message that is known to be readable. It usually reads only
// the header.
func fingerprintOfIntact(r io.Reader) (fingerprint, error) {
	whole, delivery := sha256.New(), sha256.New()
	b := bufio.NewReader(io.TeeReader(r, whole))
	var hasID, hasReceived bool
	field := ""         // name of the current header field, in lower case
	atLineStart := true // false within a line that is longer than the buffer
	for n := 0; n < maxHeader; {
		line, err := b.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull && err != io.EOF {
			return fingerprint{}, err
		}
		n += len(line)
		text := bytes.TrimSpace(line)
		if atLineStart && len(text) == 0 {
			break // end of the header, or of the message
		}
		if atLineStart && line[0] != ' ' && line[0] != '\t' {
			name, _, _ := bytes.Cut(line, []byte(":"))
			field = strings.ToLower(string(bytes.TrimSpace(name)))
			hasID = hasID || field == "message-id"
			hasReceived = hasReceived || field == "received"
		}
		if field == "message-id" || field == "received" {
			delivery.Write(text)
		}
		if err == io.EOF {
			break
		}
		atLineStart = err == nil
	}
	if hasID && hasReceived {
		return fingerprint(delivery.Sum(nil)), nil
	}
	if _, err := io.Copy(whole, r); err != nil { // whole has all that b has read
		return fingerprint{}, err
	}
	return fingerprint(whole.Sum(nil)), nil
}
