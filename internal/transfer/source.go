package transfer

import (
	"context"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A Source is a file or directory with mail to import.
type Source struct {
	// Path is absolute and without symbolic links.
	Path string
	// Kind is the name of the format for display, such as "mbox", "Maildir" or "Maildir++".
	Kind    string
	Folders []Folder
	// Subscriptions has the names of subscribed mailboxes, as Starling writes them. If it is nil,
	// the source has no list of subscriptions, and the first import of each folder subscribes to
	// it.
	Subscriptions []string
	// LeftOut lists the files and directories that are not imported, except for index files that the
	// import has used.
	LeftOut []LeftOut

	into string // Options.Into
}

// A Folder is one mailbox of a Source.
type Folder struct {
	Name string // of the mailbox, as Starling writes it
	// UIDValidity and UIDNext are the values that clients know from the other server, or 0 if they
	// are unknown.
	UIDValidity uint32
	UIDNext     imap.UID
	// Grants has the rights of others on the mailbox.
	Grants []Grant
	// Size is the sum of the weights of all Items. It is an estimate in bytes, for progress bars.
	Size int64
	// Items has the messages in ascending order of UID. Messages without a UID come last. An error
	// that is not a Doubt means that one message is not imported. The iteration may continue after
	// an error.
	Items iter.Seq2[Item, error]

	modSeq mailbox.ModSeq // a recent HIGHESTMODSEQ on the other server, or 0
	// imported is nil except for a Maildir, and Import fills it. Items does not read these files, so their
	// items lack Size and Received.
	imported fileSums
}

// An Item is one message of a Folder.
type Item struct {
	// Key identifies the message within its folder. It is the same in later imports, even if other
	// parts of the source have changed.
	Key string
	// Sum is the first half of the SHA-256 of the message, in hexadecimal digits.
	Sum      string
	UID      imap.UID // 0: unknown
	Flags    mailbox.Flags
	Received time.Time
	Size     int64 // number of bytes that Open yields
	Weight   int64 // share of Folder.Size
	// Formerly returns the Key that the message may have had in an earlier release.
	Formerly func() (string, error)
	// File is the name of the message's own file. Earlier releases used it as the Key.
	File string
	// Open opens the message. Its lines end in CRLF.
	Open func() (io.ReadCloser, error)

	text  []byte // the message as it was hashed; nil if it must be read again
	stamp stamp  // zero unless the message has a file in a Maildir
}

// Options select how to read a Source.
type Options struct {
	// Into is the mailbox that receives the mail of a single mbox file or Maildir. If the source
	// has several folders, they become mailboxes below it. If Into is empty, a single folder
	// becomes INBOX, and several folders become mailboxes without a parent.
	Into string
	// MboxO means that mbox files have the format mboxo, in which a ">" marks lines that begin with
	// "From ", but not those that begin with ">From ". The default is mboxrd, which marks both.
	MboxO bool
}

// Open recognises the format of the mail at path. It reads names and index files, and the
// beginnings of files whose names do not say whether they contain mail.
func Open(ctx context.Context, path string, o Options) (*Source, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	path, err = filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if o.Into != "" {
		o.Into = mailbox.CanonicalName(o.Into)
		if err := mailbox.CheckName(o.Into); err != nil {
			return nil, err
		}
	}
	var source *Source
	switch {
	case info.Mode().IsRegular():
		source, err = sourceRoot(path).openMbox(path, info, o)
	case info.IsDir():
		source, err = openTree(ctx, path, o)
	default:
		err = fmt.Errorf("%s is neither a file nor a folder", path)
	}
	if err != nil {
		return nil, err
	}
	source.into = o.Into
	return source, nil
}
