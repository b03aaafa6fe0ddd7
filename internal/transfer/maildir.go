package transfer

import (
	"cmp"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Names of Dovecot's and Courier's files in a Maildir.
const (
	uidListFile       = "dovecot-uidlist"
	keywordsFile      = "dovecot-keywords"
	subscriptionsFile = "subscriptions"
	courierFile       = "courierimapsubscribed"
	dovecotIndexFile  = "dovecot.index"
	dovecotLogFile    = "dovecot.index.log"
	courierUIDs       = "courierimapuiddb"
	courierKeywords   = "courierimapkeywords"
)

// isMaildir reports whether path is a Maildir. The subdirectory cur or new is enough, because backups
// may lack the others.
func isMaildir(path string) bool {
	for _, sub := range []string{"cur", "new"} {
		if info, err := os.Stat(filepath.Join(path, sub)); err == nil && info.IsDir() {
			return true
		}
	}
	return false
}

// openMaildirFolder reads the index files of one folder and lists its messages. The result others
// has the paths of files and directories in cur and new that mail servers do not show.
func (root sourceRoot) openMaildirFolder(path, name string) (f Folder, others []string, err error) {
	index, err := root.readMaildirIndex(path)
	if err != nil {
		return f, nil, err
	}
	files, others, err := root.listMaildir(path, index.UIDs)
	f = Folder{Name: name, UIDValidity: index.Validity, UIDNext: index.Next, imported: make(fileSums)}
	f.Items = root.maildirItems(path, files, index, f.imported)
	f.modSeq = root.readLogModSeq(path)
	for _, file := range files {
		f.Size += file.size
	}
	return f, others, err
}

// maildirItems yields the doubts about the index, the listed messages, and then the messages that
// have appeared since.
func (root sourceRoot) maildirItems(
	path string, listed []maildirFile, index maildirIndex, imported fileSums,
) iter.Seq2[Item, error] {
	keywords, doubts := index.keywords, index.doubts // the list of UIDs need not stay in memory
	return func(yield func(Item, error) bool) {
		for _, doubt := range doubts {
			if !yield(Item{}, doubt) {
				return
			}
		}
		live := root.newLiveMaildir(path, listed)
		yieldAll := func(files []maildirFile) bool {
			for _, f := range files {
				if !yield(live.item(f, keywords, imported)) {
					return false
				}
			}
			return true
		}
		if !yieldAll(listed) {
			return
		}
		for range maxListings {
			added, err := live.unlisted()
			if err != nil {
				yield(Item{}, &Doubt{"messages that were moved during the import may be missing: " + err.Error()})
				return
			}
			if len(added) == 0 || !yieldAll(added) {
				return
			}
		}
	}
}

// item is maildirItem for a file that may be renamed, also before Item.Open is called.
func (m *liveMaildir) item(f maildirFile, keywords maildirKeywordList, imported fileSums) (Item, error) {
	item, err := m.follow(f, func(current maildirFile) (Item, error) {
		f = current
		return m.root.maildirItem(f, keywords, imported)
	})
	if !hasSuffixFold(f.name, eml) {
		item.Open = func() (io.ReadCloser, error) {
			return m.follow(f, func(current maildirFile) (io.ReadCloser, error) { return m.root.openMail(current.path) })
		}
	}
	return item, err
}

func (root sourceRoot) maildirItem(f maildirFile, keywords maildirKeywordList, imported fileSums) (Item, error) {
	if hasSuffixFold(f.name, eml) { // Thunderbird's store with a file for each message has the flags in the header
		item, err := messageFile{root, f.path, f.name, f.size}.item(nil)
		item.Key = item.File + "/" + item.Sum
		return item, err
	}
	base, flags := parseMaildirName(f.name, keywords)
	item := Item{
		File:   fileKey(base),
		UID:    f.uid,
		Flags:  flags,
		Weight: f.size,
		Open:   func() (io.ReadCloser, error) { return root.openMail(f.path) },
	}
	info, err := os.Stat(f.path)
	if err != nil {
		return item, err
	}
	item.stamp = stampOf(f.path)
	sum, unchanged := imported[stampedFile{item.File, item.stamp}]
	if unchanged {
		item.Sum = sum
		item.Key = item.File + "/" + sum
		return item, nil
	}
	item.Received, err = maildirDate(base, info.ModTime(), item.Open)
	if err != nil {
		return item, err
	}
	r, err := item.Open()
	if err != nil {
		return item, err
	}
	defer r.Close()
	err = item.read(r)
	item.Key = item.File + "/" + item.Sum // some programs use a name again for another message
	if base != f.name {
		former := fileKey(f.name) + "/" + item.Sum // of releases that did not find the flags in this name
		item.Formerly = func() (string, error) { return former, nil }
	}
	return item, err
}

// fileKey converts a file name to valid UTF-8, so that JSON can store it without changes.
func fileKey(name string) string {
	if utf8.ValidString(name) {
		return name
	}
	return strconv.QuoteToASCII(name)
}

// Export marks the names of its files with exportedMark. If a message was not received in UTC, its
// time zone follows after exportedZone.
const (
	exportedMark = ".starling,"
	exportedZone = ",Z="
)

func isExported(base string) bool { return strings.Contains(base, exportedMark) }

// lostTimes is the longest plausible time from the delivery, which the file's name contains, to the
// file's modification time. If the difference is larger, the file was probably copied without its
// modification time.
const lostTimes = 24 * time.Hour

// maildirDate returns the time at which a message was received. It uses the file's name (base) and
// modification time. Programs that convert mail write neither, so the header has the date if there
// is no time in the name.
func maildirDate(base string, modified time.Time, open func() (io.ReadCloser, error)) (time.Time, error) {
	const plausible = 100_000_000 // in 1973; lower numbers count messages
	digits, _, _ := strings.Cut(base, ".")
	n, err := strconv.ParseInt(digits, 10, 40)
	named := time.Unix(n, 0)
	switch {
	case isExported(base):
		_, zone, _ := strings.Cut(base, exportedZone)
		if t, err := time.Parse("-0700", zone); err == nil {
			return named.In(t.Location()), nil
		}
		return named.UTC(), nil
	case err != nil || n < plausible:
		r, err := open()
		if err != nil {
			return modified, err
		}
		defer r.Close()
		header := newMboxReader(r)
		if err := header.header(); err != nil {
			return modified, err
		}
		return cmp.Or(header.meta.arrived(), header.meta.sent(), modified), nil
	case modified.Sub(named) > lostTimes:
		return named, nil
	}
	return modified, nil
}

// openMail opens the file of a message. Dovecot's zlib plugin may have compressed it.
func (root sourceRoot) openMail(path string) (io.ReadCloser, error) {
	file, err := root.open(path)
	if err != nil {
		return nil, err
	}
	message := &bufferedMessage{file: file}
	r, err := decompress(message.add(file))
	if err != nil {
		message.Close()
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	newReader := newCRLFReader
	if isExported(filepath.Base(path)) {
		newReader = newExactReader
	}
	message.Reader = newReader(message.add(r))
	return message, nil
}

// A readCloser combines a Reader with the Closer of the file that it reads from.
type readCloser struct {
	io.Reader
	io.Closer
}
