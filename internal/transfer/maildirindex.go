package transfer

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/emersion/go-imap/v2"
)

// A maildirIndex has the data from the index files of a Maildir.
type maildirIndex struct {
	uidList
	keywords maildirKeywordList
	doubts   []*Doubt // index files that could not be used
}

// readIndex opens a file of a Maildir and calls f with it. If the file is missing, readIndex does
// nothing. If f does not understand the content, the error is a Doubt: the messages can be imported
// without this file. An error of reading is no Doubt: a later import may be able to read the file, but
// would not add its keywords to the messages of this one.
func (root sourceRoot) readIndex(path, name string, f func(io.Reader) error) error {
	file, err := root.open(filepath.Join(path, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer file.Close()
	r := &watchedReader{r: file}
	err = f(r)
	if r.err != nil {
		return r.err
	}
	if err != nil {
		return &Doubt{fmt.Sprintf("%q was not used: %v", file.Name(), err)}
	}
	return nil
}

// A watchedReader keeps the error of its reader, which a parser may take for the end of the file.
type watchedReader struct {
	r   io.Reader
	err error
}

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if err != nil && err != io.EOF {
		w.err = err
	}
	return n, err
}

// isDoubt reports whether err is a Doubt.
func isDoubt(err error) bool {
	_, ok := errors.AsType[*Doubt](err)
	return ok
}

// readMaildirIndex reads all index files of a Maildir. It returns an error only if one of them
// cannot be read, because the user can change that before the import.
func (root sourceRoot) readMaildirIndex(path string) (x maildirIndex, err error) {
	uids := func(r io.Reader) error {
		if x.Validity != 0 {
			return nil // Courier's list is older than Dovecot's
		}
		list, err := readUIDList(r)
		if err == nil {
			x.uidList = *list
		}
		return err
	}
	letters := func(r io.Reader) (err error) {
		x.keywords.letters, err = readKeywords(r)
		return err
	}
	errs := []error{
		root.readIndex(path, uidListFile, uids),
		root.readIndex(path, courierUIDs, uids), // it has the same format
		root.readIndex(path, keywordsFile, letters),
	}
	x.keywords.files, err = root.readCourierKeywords(path)
	for _, err := range append(errs, err, x.readFurtherKeywords(root, path)) {
		if doubt, ok := errors.AsType[*Doubt](err); ok {
			x.doubts = append(x.doubts, doubt)
		} else if err != nil {
			return x, err
		}
	}
	return x, nil
}

// readFurtherKeywords reads the keywords that have no letter from Dovecot's index. Such keywords
// exist only if all letters are in use.
func (x *maildirIndex) readFurtherKeywords(root sourceRoot, path string) error {
	letters := x.keywords.letters
	if letters == nil || slices.Contains(letters, "") {
		return nil
	}
	names := slices.Collect(maps.Keys(x.UIDs))
	if len(names) > 0 && isExported(names[0]) {
		return nil // Export has already named the lost keywords
	}
	index := newDovecotIndex(slices.Sorted(maps.Values(x.UIDs)))
	err := root.readIndex(path, dovecotIndexFile, index.readState)
	for _, log := range []string{dovecotLogFile + ".2", dovecotLogFile} { // the older one first
		if err == nil {
			err = root.readIndex(path, log, index.readLog)
		}
	}
	switch {
	case err != nil && !isDoubt(err):
		return err
	case err != nil:
	case !index.current:
		err = fmt.Errorf("%s or its log is not in the Maildir", dovecotIndexFile)
	case index.validity != 0 && index.validity != x.Validity:
		err = fmt.Errorf("%s belongs to another state of the folder", dovecotIndexFile)
	default:
		x.addKeywords(index)
		return nil
	}
	const format = "only %d keywords are imported. Dovecot keeps all others in its index, which could not be read: %v. " +
		"To keep them, import from the running server with --from"
	return &Doubt{fmt.Sprintf(format, maildirKeywords, err)}
}

// addKeywords adds the keywords that have no letter.
func (x *maildirIndex) addKeywords(index *dovecotIndex) {
	if x.keywords.files == nil {
		x.keywords.files = make(map[string][]imap.Flag)
	}
	for name, uid := range x.UIDs {
		for _, word := range index.keywords[index.at(uid)] {
			if validKeyword(string(word)) && !slices.Contains(x.keywords.letters, word) {
				x.keywords.files[name] = append(x.keywords.files[name], word)
			}
		}
	}
}
