package transfer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
)

// A LeftOut is a file or directory of a Source that is not imported.
type LeftOut struct {
	Path   string // below Source.Path
	Reason string
	// Mail means that the file or directory may contain mail.
	Mail bool
}

func (l LeftOut) warning(source string) string {
	return fmt.Sprintf("%q was not imported: %s", filepath.Join(source, l.Path), l.Reason)
}

// writeLeftOut writes a line for each reason, with the names of the files and directories. Many
// directories have files with the same names: such a name appears once, with the number of its
// files.
func writeLeftOut(w *bufio.Writer, c Count) {
	reason := func(l LeftOut) string { return l.Reason }
	name := func(l LeftOut) string { return filepath.Base(l.Path) }
	list := slices.SortedFunc(slices.Values(c.LeftOut), func(a, b LeftOut) int {
		return cmp.Or(cmp.Compare(a.Reason, b.Reason), cmp.Compare(name(a), name(b)), cmp.Compare(a.Path, b.Path))
	})
	for len(list) > 0 {
		same := sameBy(reason, list)
		list = list[len(same):]
		line := fmt.Sprintf("%s: left out %d, %s: ", c.Folder, len(same), same[0].Reason)
		for separator := ""; len(same) > 0; separator = ", " {
			named := sameBy(name, same)
			same = same[len(named):]
			if len(named) == 1 {
				line += separator + named[0].Path
			} else {
				line += fmt.Sprintf("%s%s (%d times)", separator, name(named[0]), len(named))
			}
		}
		fmt.Fprintln(w, display.Printable(line))
	}
}

// sameBy returns the first elements of list that have the same key.
func sameBy(key func(LeftOut) string, list []LeftOut) []LeftOut {
	other := slices.IndexFunc(list, func(l LeftOut) bool { return key(l) != key(list[0]) })
	if other < 0 {
		return list
	}
	return list[:other]
}

// Reasons for files and directories that contain no mail.
const (
	noMail     = "without mail"
	incomplete = "only deliveries that were never completed"
	notFile    = "neither file nor folder"
	linked     = "linked to a folder that contains this source, or that is part of it"
	searchable = "only copies of messages, for the search of the operating system"
)

// leaveOut records a file or directory without mail.
func (t *tree) leaveOut(path, reason string) {
	t.leftOut = append(t.leftOut, LeftOut{Path: t.relative(path), Reason: reason})
}

// doubt records a file or directory that is not imported although it may contain mail.
func (t *tree) doubt(path string, err error) {
	t.leftOut = append(t.leftOut, LeftOut{Path: t.relative(path), Reason: err.Error(), Mail: true})
}

func (t *tree) relative(path string) string {
	if short, err := filepath.Rel(string(t.root), path); err == nil {
		return short
	}
	return path
}

// examine records a file or directory that mail programs do not show, such as a hidden one. It reads
// the beginning of each file to find out whether there is mail.
func (t *tree) examine(path string) {
	mail, err := t.root.findMail(t.ctx, path)
	switch {
	case mail != "":
		const format = "mail programs do not show it, but %s looks like mail. To import it, run imapd import with this path"
		t.doubt(path, fmt.Errorf(format, filepath.Base(mail)))
	case err != nil:
		t.doubt(path, err)
	default:
		t.leaveOut(path, noMail)
	}
}

// findMail returns the path of the first file with mail at or below path, or "" if there is none.
// If it finds no mail, but could not read all files, it returns the first error.
func (root sourceRoot) findMail(ctx context.Context, path string) (mail string, err error) {
	if _, err := root.stat(path); err != nil {
		return "", err
	}
	path, err = filepath.EvalSymlinks(path) // WalkDir does not follow links
	if err != nil {
		return "", err
	}
	var unread error
	err = filepath.WalkDir(path, func(file string, e fs.DirEntry, err error) error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		found := false
		if err == nil && e.Type().IsRegular() {
			found, err = root.startsLikeMail(file)
		}
		if found {
			mail = file
			return filepath.SkipAll
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && unread == nil {
			unread = err
		}
		return nil // continue after an unreadable directory
	})
	if err == nil && mail == "" {
		err = unread
	}
	return mail, err
}

// mailFields lists header fields that occur in mail, but not in other files with a header, such as
// cached web pages.
var mailFields = []string{"from", "to", "subject", "received", "return-path", "delivered-to", "message-id"}

// startsLikeMail reports whether a file begins like an mbox file, a message or an archive of
// Outlook. The file may be compressed.
func (root sourceRoot) startsLikeMail(path string) (bool, error) {
	file, err := root.open(path)
	if err != nil {
		return false, err
	}
	defer file.Close()
	raw := bufio.NewReaderSize(file, headSize)
	magic, err := raw.Peek(magicSize)
	if err != nil && err != io.EOF {
		return false, err
	}
	r, err := decompress(raw)
	if err != nil {
		return compressionOf(magic).name == mailCrypt, nil
	}
	head := make([]byte, headSize)
	n, err := io.ReadFull(r, head)
	if n == 0 && err != io.EOF {
		return false, err
	}
	return isMailHead(head[:n]), nil
}

func isMailHead(head []byte) bool {
	if bytes.HasPrefix(head, []byte(outlookMagic)) {
		return true
	}
	// Without zero bytes, UTF-16 text looks like ASCII.
	head = bytes.ReplaceAll(head, []byte{0}, nil)
	// Byte order marks and empty lines may come first, and in .emlx files a number.
	head = bytes.TrimLeft(head, "\xef\xbb\xbf\xfe\xff\r\n0123456789 ")
	lines := bytes.FieldsFunc(head, func(r rune) bool { return r == '\r' || r == '\n' })
	fields, mail := 0, false
	for i, line := range lines {
		switch {
		case i == 0 && bytes.HasPrefix(line, []byte(fromPrefix)):
			if isProcmailLog(head) {
				return false
			}
			fields, mail = 1, parseFromLine(line).dated
		case line[0] == ' ' || line[0] == '\t':
		case isField(line):
			name, _, _ := bytes.Cut(line, []byte(":"))
			fields++
			mail = mail || slices.Contains(mailFields, strings.ToLower(string(bytes.TrimSpace(name))))
		default:
			return mail && fields > 1
		}
	}
	return mail && fields > 1
}

// isProcmailLog reports whether a text is the log of procmail. Such a log has a From line for each
// message, followed by its subject and its folder.
func isProcmailLog(head []byte) bool {
	_, rest, _ := bytes.Cut(head, []byte("\n"))
	return bytes.HasPrefix(rest, []byte(" Subject:")) || bytes.HasPrefix(rest, []byte("  Folder:"))
}
