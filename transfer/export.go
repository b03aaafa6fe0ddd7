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
	"os"
	"path/filepath"
	"strings"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// Export writes all mailboxes of a store as a Maildir++ tree, with the index files that Dovecot
// adds to Maildirs. The folder must be empty or must not exist. Before the first message, Export
// calls the function total, unless it is nil, with the size of all messages.
//
// As usual in Maildirs, lines end in LF instead of CRLF. If Import could not restore a message
// exactly from this form, its line ends stay unchanged.
func Export(ctx context.Context, store Store, folder string, total func(bytes int64), w Watcher) (Result, error) {
	var result Result
	if entries, err := os.ReadDir(folder); err == nil && len(entries) > 0 {
		return result, &fs.PathError{Op: "export", Path: folder, Err: errors.New("the folder is not empty")}
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return result, err
	}
	infos, err := store.List(ctx)
	if err != nil {
		return result, err
	}
	if total != nil {
		var sum int64
		for _, info := range infos {
			sum += info.Counts.Size
		}
		total(sum)
	}
	ex := exporter{store: store, watch: w}
	// The root of the tree is the Maildir of INBOX.
	if err := makeMaildir(folder); err != nil {
		return result, err
	}
	for _, info := range infos {
		if info.ID.IsZero() {
			continue
		}
		if err := ex.folder(ctx, info, filepath.Join(folder, nameToFolder(info.Name))); err != nil {
			return ex.result, fmt.Errorf("%s: %w", info.Name, err)
		}
		ex.result.Folders++
	}
	return ex.result, writeSubscriptions(folder, infos)
}

type exporter struct {
	store  Store
	watch  Watcher
	result Result
}

// folder exports one mailbox.
func (ex *exporter) folder(ctx context.Context, info mailstore.Info, path string) error {
	if err := makeMaildir(path); err != nil {
		return err
	}
	list, err := os.OpenFile(filepath.Join(path, uidListFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer list.Close()
	// Messages that arrived after store.List are not exported, since their UIDs are not below this
	// UIDNEXT.
	uids := bufio.NewWriter(list)
	fmt.Fprintf(uids, "3 V%d N%d\n", info.UIDValidity, info.Counts.UIDNext) // see readUIDList
	var keywords keywordTable
	for row, err := range ex.store.Rows(ctx, info.ID, 1) {
		if err != nil {
			return err
		}
		if row.UID >= info.Counts.UIDNext {
			break
		}
		// In the file name, W is the size with CRLF line ends, even if the lines in the file end in
		// LF. Dovecot relies on this.
		base := fmt.Sprintf("%d.V%dU%d%sW=%d", row.Received.Unix(), info.UIDValidity, row.UID, exportedMark, row.Size)
		if _, offset := row.Received.Zone(); offset != 0 {
			base += exportedZone + row.Received.Format("-0700")
		}
		err := ex.message(ctx, info.ID, row, path, base, base+":"+keywords.info(row.Flags))
		if mailbox.KindOf(err) == mailbox.Expunged {
			continue // expunged during the export
		}
		if err != nil {
			return err
		}
		fmt.Fprintf(uids, "%d :%s\n", row.UID, base)
		ex.result.Messages++
		ex.watch.progress(info.Name, row.Size)
	}
	if len(keywords.lost) > 0 {
		ex.watch.warn("%s: a Maildir can hold only %d keywords; these are lost: %s", info.Name, maildirKeywords, strings.Join(keywords.lost, " "))
	}
	if err := uids.Flush(); err != nil || len(keywords.words) == 0 {
		return err
	}
	return os.WriteFile(filepath.Join(path, keywordsFile), keywords.file(), 0o600)
}

// message writes a message to path/tmp/base, and then moves the file to path/cur/name.
func (ex *exporter) message(ctx context.Context, box mailbox.ID, row Row, path, base, name string) error {
	temporary := filepath.Join(path, "tmp", base)
	exact, err := ex.write(ctx, box, row, temporary, true)
	if err == nil && !exact {
		_, err = ex.write(ctx, box, row, temporary, false)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	if err := os.Chtimes(temporary, row.Received, row.Received); err != nil {
		return err
	}
	return os.Rename(temporary, filepath.Join(path, "cur", name))
}

// write writes the body of a message to a file. If lf is true, it converts CRLF to LF. The result
// exact is true if a crlfReader can restore the original bytes.
func (ex *exporter) write(ctx context.Context, box mailbox.ID, row Row, path string, lf bool) (exact bool, err error) {
	body, err := ex.store.Body(ctx, box, row.UID)
	if err != nil {
		return false, err
	}
	defer body.Close()
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if !lf {
		_, err = io.Copy(file, body)
		return true, err
	}
	out := bufio.NewWriter(file)
	exact, err = toLF(out, body)
	return exact, errors.Join(err, out.Flush())
}

// toLF copies r to w and converts CRLF to LF. The result exact is true if the opposite conversion
// restores the original bytes. This is not possible if the text has an LF without a CR or a CR
// before a CRLF, or if it begins like a compressed file.
func toLF(w *bufio.Writer, r io.Reader) (exact bool, err error) {
	in := bufio.NewReader(r)
	head, _ := in.Peek(2)
	exact = string(head) != "\x1f\x8b"
	var before, beforeThat byte
	for {
		b, err := in.ReadByte()
		if err == io.EOF {
			if before == '\r' {
				w.WriteByte('\r')
			}
			return exact, nil
		}
		if err != nil {
			return false, err
		}
		switch {
		case before != '\r':
			exact = exact && b != '\n'
		case b == '\n':
			exact = exact && beforeThat != '\r'
		default:
			w.WriteByte('\r')
		}
		if b != '\r' {
			w.WriteByte(b) // Flush returns the error
		}
		beforeThat, before = before, b
	}
}

// makeMaildir creates a folder with the subfolders cur, new and tmp.
func makeMaildir(path string) error {
	for _, sub := range []string{"", "cur", "new", "tmp"} {
		if err := os.MkdirAll(filepath.Join(path, sub), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// writeSubscriptions writes Dovecot's subscriptions file.
func writeSubscriptions(path string, infos []mailstore.Info) error {
	var b bytes.Buffer
	for _, info := range infos {
		if info.Subscribed {
			b.WriteString(cmp.Or(strings.TrimPrefix(nameToFolder(info.Name), "."), mailbox.Inbox) + "\n")
		}
	}
	return os.WriteFile(filepath.Join(path, subscriptionsFile), b.Bytes(), 0o600)
}
