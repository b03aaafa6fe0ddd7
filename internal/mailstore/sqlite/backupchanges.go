package sqlite

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// blobHash is SQL for the first half of the SHA-256 of a blob, from the tables bodies b and contents
// c. It is zero for a blob with frames, which have checksums of their own.
const blobHash = `iif(b.encoding = 0, c.email_id, zeroblob(16))`

// Sizes in a changesFile, in bytes.
const (
	blobIDSize     = len(blob.ID{})
	blobRecordSize = blobIDSize + 16 // a blob.ID and its blobHash
	pageNumberSize = 4

	// The size of SQLite's pages is a power of two in this range.
	minPageSize = 512
	maxPageSize = 65536
)

// A changesFile has the difference between a backup and the next one. It is compressed with zstd,
// and its numbers are big-endian:
//
//	8 bytes                    number of bodies that the next backup does not need any more
//	32 bytes for each of them  its blob.ID, and its blobHash
//	4 bytes                    size of a page
//	4 bytes and a page         number and content of a page that the next backup has replaced
//	...                        up to the end of the file
type changesFile struct {
	path    string
	file    *os.File
	sum     hash.Hash
	zip     *zstd.Encoder
	buf     *bufio.Writer
	damaged bool // the pages are from a damaged database
}

// begin begins the file with the changes after the newest backup. unneeded has the bodies that the
// next backup does not need. If there is no backup yet, begin returns nil.
func (f *Backups) begin(unneeded map[blob.ID]struct{}) (_ *changesFile, err error) {
	if len(f.list) == 0 {
		return nil, nil
	}
	c := &changesFile{path: f.changesPath(f.newest().Number), sum: sha256.New()}
	if err := os.MkdirAll(filepath.Dir(c.path), 0o700); err != nil {
		return nil, err
	}
	c.file, err = os.OpenFile(c.path+".partial", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	c.zip, err = zstd.NewWriter(io.MultiWriter(c.file, c.sum),
		zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(1<<20))
	if err == nil {
		c.buf = bufio.NewWriter(c.zip)
		err = c.head(f.db, unneeded)
	}
	if err != nil {
		c.abort()
		return nil, err
	}
	return c, nil
}

// head writes the part before the pages. db is the database of the newest backup.
func (c *changesFile) head(db *sqlite3.Conn, unneeded map[blob.ID]struct{}) error {
	const query = `SELECT ` + blobHash + `
		FROM bodies b JOIN contents c ON c.body = b.body
		WHERE b.blob = ?`
	var records []byte
	for id := range unneeded {
		// A blob without a row gets no record: the newest backup does not need it either.
		_, err := row(db, query, func(r *sqlite3.Stmt) {
			hash := firstID[[16]byte](r)
			records = append(records, id[:]...)
			records = append(records, hash[:]...)
		}, id[:])
		if err != nil {
			return err
		}
	}
	size, err := integer(db, `PRAGMA page_size`)
	if err != nil {
		return err
	}
	// Flush returns the errors of all writes.
	c.buf.Write(binary.BigEndian.AppendUint64(nil, uint64(len(records)/blobRecordSize)))
	c.buf.Write(records)
	c.buf.Write(binary.BigEndian.AppendUint32(nil, uint32(size)))
	return nil
}

// page adds the old content of a page.
func (c *changesFile) page(n int64, was []byte) error {
	c.buf.Write(binary.BigEndian.AppendUint32(nil, uint32(n))) // the next Write repeats an error
	_, err := c.buf.Write(was)
	return err
}

// finish completes the file and returns its SHA-256.
func (c *changesFile) finish() (string, error) {
	if err := errors.Join(c.buf.Flush(), c.zip.Close(), c.file.Sync()); err != nil {
		return "", err
	}
	if err := os.Rename(c.path+".partial", c.path); err != nil {
		return "", err
	}
	return hex.EncodeToString(c.sum.Sum(nil)), atomicfile.SyncFolder(filepath.Dir(c.path))
}

// abort closes the file, and removes it if it is not complete.
func (c *changesFile) abort() {
	if c == nil {
		return
	}
	if c.zip != nil {
		c.zip.Close()
	}
	c.file.Close()
	os.Remove(c.path + ".partial")
}

// A blobVisitor receives a body that the next backup does not need, with its blobHash.
type blobVisitor func(id blob.ID, hash [16]byte) error

// A pageVisitor receives the old content of a page that the next backup has replaced.
type pageVisitor func(number int64, content []byte) error

// changes reads the changes between the backup e and the next one. If visitPage is nil, it reads no
// pages.
func (f *Backups) changes(e backupEntry, visitBlob blobVisitor, visitPage pageVisitor) error {
	file, err := os.Open(f.changesPath(e.Number))
	if err != nil {
		return err
	}
	defer file.Close()
	r, err := zstd.NewReader(file, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		return err
	}
	defer r.Close()
	if err := readChanges(bufio.NewReader(r), visitBlob, visitPage); err != nil {
		return &mailbox.Error{Kind: mailbox.Corrupt, Op: "read " + file.Name(), Err: err}
	}
	return nil
}

// readChanges reads the uncompressed content of a changesFile.
func readChanges(r io.Reader, visitBlob blobVisitor, visitPage pageVisitor) error {
	var blobs uint64
	if err := binary.Read(r, binary.BigEndian, &blobs); err != nil {
		return err
	}
	for range blobs {
		var record [blobRecordSize]byte
		if _, err := io.ReadFull(r, record[:]); err != nil {
			return err
		}
		id := blob.ID(record[:blobIDSize])
		hash := [16]byte(record[blobIDSize:])
		if err := visitBlob(id, hash); err != nil {
			return err
		}
	}
	if visitPage == nil {
		return nil
	}
	return readPages(r, visitPage)
}

// readPages reads the part of a changesFile after the bodies.
func readPages(r io.Reader, visit pageVisitor) error {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return err
	}
	powerOfTwo := size&(size-1) == 0
	if size < minPageSize || size > maxPageSize || !powerOfTwo {
		return fmt.Errorf("a page cannot have %d bytes", size)
	}
	record := make([]byte, pageNumberSize+size)
	for {
		_, err := io.ReadFull(r, record)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		number := int64(binary.BigEndian.Uint32(record))
		if number == 0 {
			return errors.New("there is no page 0")
		}
		if err := visit(number, record[pageNumberSize:]); err != nil {
			return err
		}
	}
}
