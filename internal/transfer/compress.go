package transfer

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/ulikunitz/xz"
)

// The largest amounts of memory for decompression, in bytes.
const (
	maxWindow   = 128 << 20
	maxLZ4Chunk = 1 << 20 // the same as in Dovecot
)

// A compression is a format of compressed mail files. Dovecot or another program may have written
// them.
type compression struct {
	name, magic string
	open        func(io.Reader) (io.Reader, error)
}

// dovecotLZ4 is the beginning of files in Dovecot's own LZ4 format.
const dovecotLZ4 = "Dovecot-LZ4\x0d\x2a\x9b\xc5"

// mailCrypt is the name of Dovecot's plugin for encrypted mail.
const mailCrypt = "mail_crypt"

var compressions = [...]compression{
	{"gzip", "\x1f\x8b", func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }},
	{"zstd", "\x28\xb5\x2f\xfd", openZstd},
	{"bzip2", "BZh", func(r io.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }},
	{"xz", "\xfd7zXZ\x00", openXZ},
	{"lz4", dovecotLZ4, openDovecotLZ4},
	{"lz4", "\x04\x22\x4d\x18", func(r io.Reader) (io.Reader, error) { return lz4.NewReader(r), nil }},
	{mailCrypt, "CRYPTED\x03\x07", func(io.Reader) (io.Reader, error) { return nil, errMailCrypt }},
}

var errMailCrypt = errors.New("encrypted by Dovecot's mail_crypt plugin: " +
	"decrypt it with Dovecot, or import from the server with --from")

// A bzip2 file begins with "BZh", a digit and one of the bzip2Blocks. So text that happens to begin
// with "BZh" is not mistaken for a bzip2 file.
var bzip2Blocks = [...]string{"\x31\x41\x59\x26\x53\x59", "\x17\x72\x45\x38\x50\x90"}

func hasBzip2Block(head []byte) bool {
	return len(head) >= 10 && slices.Contains(bzip2Blocks[:], string(head[4:10]))
}

// compressionOf recognises a compressed file by its first bytes. It returns nil for other files.
func compressionOf(head []byte) *compression {
	for i, c := range compressions {
		if !bytes.HasPrefix(head, []byte(c.magic)) {
			continue
		}
		if c.name == "bzip2" && !hasBzip2Block(head) {
			continue
		}
		return &compressions[i]
	}
	return nil
}

func openXZ(r io.Reader) (io.Reader, error) { return xz.ReaderConfig{DictCap: maxWindow}.NewReader(r) }

// magicSize is the number of bytes that compressionOf needs.
const magicSize = 16

// decompress returns a reader for the content of r, which may be compressed or not.
func decompress(r *bufio.Reader) (io.Reader, error) {
	head, _ := r.Peek(magicSize) // Read returns the error again
	if c := compressionOf(head); c != nil {
		return c.open(r)
	}
	return r, nil
}

func openZstd(r io.Reader) (io.Reader, error) {
	// With a concurrency of 1, the decoder starts no goroutines. So it need not be closed.
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
}

// A dovecotLZ4Reader reads Dovecot's LZ4 format. It consists of compressed chunks, each after its
// size in four bytes.
type dovecotLZ4Reader struct {
	r      io.Reader
	in     []byte
	out    []byte // has room for the largest chunk
	unread []byte // part of out
}

func openDovecotLZ4(r io.Reader) (io.Reader, error) {
	head := make([]byte, len(dovecotLZ4)+4)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[len(dovecotLZ4):])
	if size == 0 || size > maxLZ4Chunk {
		return nil, fmt.Errorf("lz4: invalid chunk size of %d bytes", size)
	}
	return &dovecotLZ4Reader{r: r, out: make([]byte, size)}, nil
}

func (d *dovecotLZ4Reader) Read(p []byte) (int, error) {
	for len(d.unread) == 0 {
		var head [4]byte
		if _, err := io.ReadFull(d.r, head[:]); err != nil {
			return 0, err // io.EOF is no failure here: the file ends after a whole chunk
		}
		size := binary.BigEndian.Uint32(head[:])
		if size == 0 || size > maxLZ4Chunk {
			return 0, fmt.Errorf("lz4: invalid chunk size of %d bytes", size)
		}
		d.in = slices.Grow(d.in[:0], int(size))[:size]
		if _, err := io.ReadFull(d.r, d.in); err != nil {
			return 0, io.ErrUnexpectedEOF
		}
		n, err := lz4.UncompressBlock(d.in, d.out)
		if err != nil {
			return 0, err
		}
		d.unread = d.out[:n]
	}
	n := copy(p, d.unread)
	d.unread = d.unread[n:]
	return n, nil
}
