package transfer

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A messageFile is a file with a single message: .eml, or .emlx of Apple Mail.
type messageFile struct {
	root sourceRoot
	path string
	name string // path below the directory of the mailbox
	size int64
}

const (
	eml         = ".eml"
	emlx        = ".emlx"
	partialEmlx = ".partial.emlx" // attachments are in separate files
)

func hasSuffixFold(name, suffix string) bool {
	return len(name) >= len(suffix) && strings.EqualFold(name[len(name)-len(suffix):], suffix)
}

// byNumber compares the names of two messages, so that 10.eml comes after 9.eml.
func byNumber(a, b messageFile) int {
	number := func(f messageFile) int {
		name := filepath.Base(f.name)
		n, _ := strconv.Atoi(name[:len(name)-len(strings.TrimLeft(name, "0123456789"))]) // 0 without a number
		return n
	}
	return cmp.Or(cmp.Compare(number(a), number(b)), cmp.Compare(a.name, b.name))
}

func (root sourceRoot) messageItems(files []messageFile) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		sequences, err := root.readMHFlags(filepath.Dir(files[0].path))
		if err != nil && (!yield(Item{}, err) || !isDoubt(err)) { // see readIndex
			return
		}
		copies := make(copies)
		for _, f := range files {
			if hasSuffixFold(f.name, partialEmlx) {
				const format = "%q is imported without attachments: Apple Mail keeps them in other files, or only on the server"
				if !yield(Item{}, &Doubt{fmt.Sprintf(format, f.name)}) {
					return
				}
			}
			item, err := f.item(sequences.of(f.name))
			if err != nil {
				err = &fs.PathError{Op: "read", Path: f.path, Err: err}
			} else {
				copies.number(&item) // a file's name is no Key: MH uses the numbers of deleted messages again
			}
			if !yield(item, err) {
				return
			}
		}
	}
}

// item reads the message. The flags are those that are not in the file itself.
func (f messageFile) item(flags []imap.Flag) (Item, error) {
	item := Item{File: fileKey(f.name), Weight: f.size, Open: func() (io.ReadCloser, error) {
		m, err := f.open()
		if err != nil {
			return nil, err
		}
		return readCloser{newCRLFReader(m), m}, nil
	}}
	info, err := os.Stat(f.path)
	if err != nil {
		return item, err
	}
	m, err := f.open()
	if err != nil {
		return item, err
	}
	defer m.Close()
	err = item.read(newCRLFReader(m))
	if err != nil {
		return item, err
	}
	if item.Size == 0 {
		return item, errors.New("the file is empty")
	}
	flags = append(flags, m.meta.flags...)
	var beside time.Time
	if m.rest != nil {
		if m.message.N > 0 && item.Size <= MaxMessage {
			return item, errors.New("the file is incomplete")
		}
		about, err := readEmlxEnd(m.rest)
		if err != nil {
			return item, err
		}
		flags, beside = append(flags, about.flags...), about.received
	}
	item.Flags = mailbox.NewFlags(flags...)
	item.Received = cmp.Or(beside, m.meta.sent(), info.ModTime())
	return item, nil
}

// An openMessage reads the message of a messageFile.
type openMessage struct {
	*mboxReader
	io.Closer
	// These fields are only set for .emlx files.
	message *io.LimitedReader
	rest    *bufio.Reader // data after the message
}

func (f messageFile) open() (m *openMessage, err error) {
	file, err := f.root.open(f.path)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			file.Close()
		}
	}()
	raw, err := decompress(bufio.NewReader(file))
	if err != nil {
		return nil, err
	}
	r := bufio.NewReaderSize(raw, headSize)
	m = &openMessage{Closer: file}
	if hasSuffixFold(filepath.Base(f.path), emlx) {
		line, err := r.ReadSlice('\n')
		size, perr := strconv.ParseInt(string(bytes.TrimSpace(line)), 10, 62)
		if err != nil || perr != nil || size < 0 {
			return nil, errors.New("the first line is not the size of the message")
		}
		m.rest, m.message = r, &io.LimitedReader{R: r, N: size}
		m.mboxReader = newMboxReader(m.message)
	} else {
		if bom, _ := r.Peek(3); string(bom) == "\xef\xbb\xbf" {
			r.Discard(3)
		}
		if head, _ := r.Peek(2); string(head) == "\xff\xfe" || string(head) == "\xfe\xff" {
			return nil, errors.New(utf16Cause)
		}
		if head, _ := r.Peek(len(fromPrefix)); string(head) == fromPrefix { // some programs save the From line with the message
			if _, _, err := mboxLine(r); err != nil && err != io.EOF {
				return nil, err
			}
		}
		m.mboxReader = newMboxReader(lineFeeds(r))
	}
	m.quoting = unquoted
	return m, m.header()
}
