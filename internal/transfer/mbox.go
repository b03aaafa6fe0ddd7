package transfer

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"iter"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// openMbox opens an mbox file, or a file with a single message. The Source has one folder.
func (root sourceRoot) openMbox(path string, info fs.FileInfo, o Options) (*Source, error) {
	file, err := root.openText(path)
	if err != nil {
		return nil, &fs.PathError{Op: "import", Path: path, Err: err}
	}
	defer file.Close()
	name := cmp.Or(o.Into, mailbox.Inbox)
	if file.message {
		return &Source{Path: path, Kind: "message", Folders: []Folder{{
			Name: name, Size: info.Size(), Items: root.messageItems([]messageFile{{root, path, info.Name(), info.Size()}}),
		}}}, nil
	}
	return &Source{Path: path, Kind: "mbox", Folders: []Folder{root.mboxFolder(path, name, info, o)}}, nil
}

func (root sourceRoot) mboxFolder(path, name string, info fs.FileInfo, o Options) Folder {
	box := mboxFile{
		open:  func() (readerAtCloser, error) { return root.openText(path) },
		date:  info.ModTime(),
		mboxo: o.MboxO,
		index: func() (*mozillaIndex, error) { return root.readMozillaIndex(path+mozillaIndexName, info.Size()) },
	}
	return Folder{Name: name, Size: info.Size(), Items: box.items()}
}

// An mboxFile reads the messages of an mbox file.
type mboxFile struct {
	open  func() (readerAtCloser, error)
	date  time.Time // for messages without a date
	mboxo bool
	index func() (*mozillaIndex, error) // reads Thunderbird's index; nil: the file cannot have one
}

type readerAtCloser interface {
	io.ReaderAt
	io.Closer
}

// items returns the messages of the file.
func (m mboxFile) items() iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		file, err := m.open()
		if err != nil {
			yield(Item{}, err)
			return
		}
		defer file.Close()
		var index *mozillaIndex
		if m.index != nil {
			index, err = m.index()
			if err != nil && (!yield(Item{}, err) || !isDoubt(err)) { // see readIndex
				return
			}
		}
		copies := make(copies)
		for e, err := range mboxEntries(file) {
			var item Item
			if err == nil {
				item, err = m.item(file, e, index)
			}
			if err == nil {
				copied := copies.number(&item)
				item.Formerly = func() (string, error) {
					sum, err := m.formerSum(e)
					return fmt.Sprintf("%s.%d", sum, copied), err
				}
			}
			if !yield(item, err) {
				return
			}
		}
		if n := index.missing(); n > 0 {
			const format = "%d messages of Thunderbird's index are not in the file: " +
				"repair the folder in Thunderbird, then import it again"
			yield(Item{}, &Doubt{fmt.Sprintf(format, n)})
		}
	}
}

// copies has the number of identical messages so far, by their Sum.
type copies map[string]int

// number makes the Key of an item from its Sum. Identical messages are numbered.
func (c copies) number(item *Item) int {
	c[item.Sum]++
	item.Key = fmt.Sprintf("%s.%d", item.Sum, c[item.Sum])
	return c[item.Sum]
}

// item reads one message and returns an Item for it, without the Key.
func (m mboxFile) item(file io.ReaderAt, e mboxEntry, index *mozillaIndex) (Item, error) {
	item := Item{Weight: e.end - e.start}
	var buffers buffers
	defer buffers.release()
	r, err := m.read(file, e, &buffers)
	switch {
	case err != nil:
		return item, err
	case r.meta.internal:
		return item, &Skipped{Reason: "not a message: a mail server stores numbers in it", Meant: true}
	case r.meta.removed, e.mozilla && index.removed(e.from):
		return item, &Skipped{Reason: "deleted in Thunderbird, but still in the file", Meant: true}
	case index.removed(e.from):
		return item, &Skipped{Reason: "not in Thunderbird's index: deleted, or text of the message before it; " +
			"compact the folder in Thunderbird first"}
	}
	if flags, ok := index.flags(e.from); ok {
		r.meta.flags = flags
	}
	item.Flags = mailbox.NewFlags(r.meta.flags...)
	item.Received = m.received(e, &r.meta)
	// The text is not kept. If a server rewrites the file, e points into other messages, and only the
	// second read of the batch shows that.
	item.Sum, item.Size, err = hashOf(newCRLFReader(buffers.add(r)))
	item.Open = func() (io.ReadCloser, error) { return m.message(e) }
	return item, err
}

// hashOf reads a message, and returns its Sum and its size. It stops if the message is too large.
func hashOf(r io.Reader) (sum string, size int64, err error) {
	h := sha256.New()
	buffer := bufferPool.Get().(*[bufferSize]byte)
	defer bufferPool.Put(buffer)
	size, err = io.CopyBuffer(h, io.LimitReader(r, MaxMessage+1), buffer[:])
	return hashText(h), size, err
}

func hashText(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)[:16]) }

// formerSum returns the hash that the first release calculated for the message. That release did
// not remove Content-Length, and did not change the line ends if the first one was CRLF.
func (m mboxFile) formerSum(e mboxEntry) (string, error) {
	file, err := m.open()
	if err != nil {
		return "", err
	}
	defer file.Close()
	var buffers buffers
	defer buffers.release()
	r := newMboxReader(buffers.add(io.NewSectionReader(file, e.start, e.end-e.start)))
	r.first, r.former = e.first, true
	if m.mboxo {
		r.quoting = mboxO
	}
	if err := r.header(); err != nil {
		return "", err
	}
	sum, _, err := hashOf(newExactReader(r))
	return sum, err
}

// received returns the date at which a message was received. Thunderbird writes a new date before a
// message when it moves the message to another folder. So if this date is implausible, the header
// has a better one.
func (m mboxFile) received(e mboxEntry, meta *mboxMeta) time.Time {
	date := e.date
	if e.mozilla {
		header := cmp.Or(meta.arrived(), meta.sent())
		if !header.IsZero() && date.Sub(header).Abs() > lostTimes {
			return header
		}
	}
	return cmp.Or(date, meta.sent(), m.date)
}

// read returns a reader for one message. This reader has already read the header, so its field meta
// has the flags.
func (m mboxFile) read(file io.ReaderAt, e mboxEntry, buffers *buffers) (*mboxReader, error) {
	r := newMboxReader(buffers.add(io.NewSectionReader(file, e.start, e.end-e.start)))
	r.first, r.quoting = e.first, mboxRD
	if m.mboxo {
		r.quoting = mboxO
	} else if e.counted {
		r.quoting = unquoted
	}
	return r, r.header()
}

// message opens one message, with CRLF line ends.
func (m mboxFile) message(e mboxEntry) (io.ReadCloser, error) {
	file, err := m.open()
	if err != nil {
		return nil, err
	}
	message := &bufferedMessage{file: file}
	r, err := m.read(file, e, &message.buffers)
	if err != nil {
		message.Close()
		return nil, err
	}
	message.Reader = newCRLFReader(message.add(r))
	return message, nil
}
