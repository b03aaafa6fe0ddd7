package transfer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Export writes all mailboxes of a store as a Maildir++ tree, with the index files that Dovecot
// adds to Maildirs. The directory must be empty or must not exist. Before the first message, Export
// calls the function total, unless it is nil, with the size of all messages. After success, the tree survives
// a loss of power.
//
// As usual in Maildirs, lines end in LF instead of CRLF. If Import could not restore a message
// exactly from this form, its line ends stay unchanged.
//
// A damaged message does not stop the export. It is named in a warning and counted in
// Result.Failed. If all its bytes can still be read, it is written nevertheless.
//
// Mail that is moved during the export is written in a second pass. If it is moved again before
// that has read it, Export fails.
func Export(ctx context.Context, store Store, folder string, total func(bytes int64), w Watcher) (Result, error) {
	var result Result
	entries, err := os.ReadDir(folder)
	if err == nil && len(entries) > 0 {
		return result, &fs.PathError{Op: "export", Path: folder, Err: errors.New("the folder is not empty")}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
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
	ex := exporter{
		store:   store,
		watch:   w,
		root:    folder,
		began:   time.Now(),
		folders: make(map[mailbox.ID]*exportedFolder),
		names:   exportedNames(infos),
		next:    uidNextOf(infos),
		written: make(map[messageKey]int),
	}
	// The root of the tree is the Maildir of INBOX.
	if err := makeMaildir(folder); err != nil {
		return result, err
	}
	ex.boxes = infos
	for _, info := range infos {
		if info.ID.IsZero() {
			continue
		}
		if err := ex.mailbox(ctx, info); err != nil {
			return ex.result, fmt.Errorf("%s: %w", info.Name, err)
		}
	}
	if ex.vanished {
		if err := ex.addMoved(ctx); err != nil {
			return ex.result, err
		}
	}
	if err := writeSubscriptions(folder, ex.boxes, ex.names); err != nil {
		return ex.result, err
	}
	return ex.result, atomicfile.SyncTree(folder)
}

type exporter struct {
	store  Store
	watch  Watcher
	result Result
	root   string
	began  time.Time

	boxes   []mailstore.Info  // of the first pass, and those that the second has added
	names   map[string]string // see exportedNames
	folders map[mailbox.ID]*exportedFolder

	next     map[mailbox.ID]imap.UID // UIDNEXT at the beginning of the last pass
	written  map[messageKey]int      // the number of copies that are written, or reported as damaged
	vanished bool                    // a message has left its mailbox before it was read
}

// An exportedFolder is the Maildir of one mailbox.
type exportedFolder struct {
	path     string
	box      mailbox.ID // whose UIDs the UID list has
	keywords keywordTable
}

// mailbox exports the messages that a mailbox had at the time of info.
func (ex *exporter) mailbox(ctx context.Context, info mailstore.Info) error {
	f, err := ex.createFolder(ctx, info)
	if err != nil {
		return err
	}
	listed := 0
	return ex.fill(f, info, func(uids io.Writer) error {
		for row, err := range ex.store.Rows(ctx, info.ID, 1) {
			if mailbox.KindOf(err) == mailbox.Corrupt {
				ex.watch.warn("%s: only %d of its messages could be listed: %v", info.Name, listed, err)
				ex.result.Failed += max(int(info.Counts.Messages)-listed, 1)
				break
			}
			if ex.isDeleted(ctx, info.ID, err) {
				break
			}
			if err != nil {
				return err
			}
			if row.UID >= info.Counts.UIDNext {
				break
			}
			listed++
			if err := ex.add(ctx, f, info, row, uids); err != nil {
				return err
			}
			ex.watch.progress(info.Name, row.Size)
		}
		if listed < int(info.Counts.Messages) {
			ex.vanished = true
		}
		return nil
	})
}

// createFolder creates the Maildir of a mailbox, with an empty UID list.
func (ex *exporter) createFolder(ctx context.Context, info mailstore.Info) (*exportedFolder, error) {
	name := ex.names[info.Name]
	if name != info.Name {
		ex.watch.warn("%s: the name is too long for a directory, and is shortened to %s", info.Name, name)
	}
	path := filepath.Join(ex.root, nameToFolder(name))
	if err := makeMaildir(path); err != nil {
		return nil, err
	}
	// Clients may see further changes here until they use the export.
	if err := writeLogModSeq(path, info.ModSeq+modSeqReserve); err != nil {
		return nil, err
	}
	list, err := os.OpenFile(filepath.Join(path, uidListFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = fmt.Fprintf(list, "3 V%d N%d\n", info.UIDValidity, info.Counts.UIDNext) // see readUIDList
	if err := errors.Join(err, list.Close()); err != nil {
		return nil, err
	}
	f := &exportedFolder{path: path, box: info.ID, keywords: keywordTable{words: ex.mostUsedKeywords(ctx, info.ID)}}
	ex.folders[info.ID] = f
	ex.result.Folders++
	return f, nil
}

// fill calls addMessages with the end of the folder's UID list, and then writes the file of keywords.
// Dovecot too appends to that list without raising the UIDNEXT in its first line.
func (ex *exporter) fill(f *exportedFolder, info mailstore.Info, addMessages func(uids io.Writer) error) error {
	list, err := os.OpenFile(filepath.Join(f.path, uidListFile), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer list.Close()
	uids := bufio.NewWriter(list)
	lostBefore := len(f.keywords.lost)
	if err := addMessages(uids); err != nil {
		return err
	}
	if len(f.keywords.lost) > lostBefore {
		lost := strings.Join(f.keywords.lost, " ")
		ex.watch.warn("%s: a Maildir can hold only %d keywords; these are lost: %s", info.Name, maildirKeywords, lost)
	}
	if err := uids.Flush(); err != nil || len(f.keywords.words) == 0 {
		return err
	}
	return os.WriteFile(filepath.Join(f.path, keywordsFile), f.keywords.file(), 0o600)
}

// add exports one message of the mailbox info, unless it has vanished.
func (ex *exporter) add(ctx context.Context, f *exportedFolder, info mailstore.Info, row Row, uids io.Writer) error {
	// In the file name, W is the size with CRLF line ends, even if the lines in the file end in
	// LF. Dovecot relies on this.
	base := fmt.Sprintf("%d.V%dU%d%sW=%d", row.Received.Unix(), info.UIDValidity, row.UID, exportedMark, row.Size)
	if _, offset := row.Received.Zone(); offset != 0 {
		base += exportedZone + row.Received.Format("-0700")
	}
	intact, err := ex.message(ctx, info.ID, row, f.path, base, base+":"+f.keywords.info(row.Flags))
	if mailbox.KindOf(err) == mailbox.Expunged || ex.isDeleted(ctx, info.ID, err) {
		ex.vanished = true
		return nil
	}
	ex.written[keyOfRow(row)]++
	switch {
	case concernsOneMessage(err) && ctx.Err() == nil:
		ex.watch.warn("%s: the message with UID %d cannot be read, and is not exported: %v", info.Name, row.UID, err)
		ex.result.Failed++
		return nil
	case err != nil:
		return err
	case intact:
		ex.result.Messages++
	default:
		ex.watch.warn("%s: the message with UID %d is damaged, and is exported as it is: %s", info.Name, row.UID, base)
		ex.result.Failed++
	}
	if f.box == info.ID {
		fmt.Fprintf(uids, "%d :%s\n", row.UID, base)
	}
	return nil
}

// mostUsedKeywords returns the keywords of a mailbox that get a letter.
func (ex *exporter) mostUsedKeywords(ctx context.Context, box mailbox.ID) []string {
	var words []string
	uses := make(map[string]int) // by keyword in lower case
	for row, err := range ex.store.Rows(ctx, box, 1) {
		if err != nil {
			break // the export reads the rows again, and handles errors
		}
		for _, word := range row.Flags.KeywordList() {
			if hasFixedLetter(word) {
				continue
			}
			key := strings.ToLower(word)
			if uses[key] == 0 {
				words = append(words, word)
			}
			uses[key]++
		}
	}
	if len(words) <= maildirKeywords {
		return words
	}
	slices.SortStableFunc(words, func(a, b string) int {
		return cmp.Compare(uses[strings.ToLower(b)], uses[strings.ToLower(a)])
	})
	return words[:maildirKeywords]
}

// concernsOneMessage reports whether the store has failed to supply a message, but can probably
// supply the others. Errors of the exported files and of the connection to the server are no
// *mailbox.Error.
func concernsOneMessage(err error) bool {
	e, ok := errors.AsType[*mailbox.Error](err)
	return ok && (e.Kind == mailbox.Corrupt || e.Kind == mailbox.Other)
}

// message writes a message to path/tmp/base, and then moves the file to path/cur/name. The result
// intact is false if the bytes differ from those that the store has received.
func (ex *exporter) message(ctx context.Context, box mailbox.ID, row Row, path, base, name string) (intact bool, err error) {
	temporary := filepath.Join(path, "tmp", base)
	sum, exact, err := ex.write(ctx, box, row, temporary, true)
	if err == nil && !exact {
		sum, _, err = ex.write(ctx, box, row, temporary, false)
	}
	if err != nil {
		_ = os.Remove(temporary) // it may not exist; readers of a Maildir ignore tmp
		return false, err
	}
	if err := os.Chtimes(temporary, row.Received, row.Received); err != nil {
		return false, err
	}
	intact = row.Sum == "" || row.Sum == sum
	return intact, os.Rename(temporary, filepath.Join(path, "cur", name))
}

// write writes the body of a message to a file, and returns its Sum. If lf is true, it converts
// CRLF to LF. The result exact is true if a crlfReader can restore the original bytes.
func (ex *exporter) write(ctx context.Context, box mailbox.ID, row Row, path string, lf bool) (sum string, exact bool, err error) {
	body, err := ex.store.Body(ctx, box, row.UID)
	if err != nil {
		return "", false, err
	}
	defer body.Close()
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return "", false, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	hash := sha256.New()
	in := io.TeeReader(body, hash)
	out := bufio.NewWriter(file)
	exact = true
	if lf {
		exact, err = toLF(out, in)
	} else {
		_, err = io.Copy(out, in)
	}
	if err != nil {
		return "", false, err
	}
	return hashText(hash), exact, out.Flush()
}

// toLF copies r to w and converts CRLF to LF. The result exact is true if the opposite conversion
// restores the original bytes. This is not possible if the text has an LF without a CR or a CR
// before a CRLF, or if it begins like a compressed file.
func toLF(w *bufio.Writer, r io.Reader) (exact bool, err error) {
	in := bufio.NewReader(r)
	head, err := in.Peek(2)
	if err != nil && err != io.EOF {
		return false, err
	}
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

// makeMaildir creates a directory with the subdirectories cur, new and tmp.
func makeMaildir(path string) error {
	for _, sub := range []string{"", "cur", "new", "tmp"} {
		if err := os.MkdirAll(filepath.Join(path, sub), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// writeSubscriptions writes Dovecot's subscriptions file. names is the result of exportedNames.
func writeSubscriptions(path string, infos []mailstore.Info, names map[string]string) error {
	var b bytes.Buffer
	for _, info := range infos {
		if info.Subscribed {
			b.WriteString(cmp.Or(strings.TrimPrefix(nameToFolder(names[info.Name]), "."), mailbox.Inbox) + "\n")
		}
	}
	return os.WriteFile(filepath.Join(path, subscriptionsFile), b.Bytes(), 0o600)
}
