package imapimport

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/base/jsonlog"
	"github.com/starling-mail/starling/internal/mailstore/importlog"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// A State records the messages which were imported from one remote account into one local account.
// It consists of lines, each of which is a JSON object and describes one change. When many lines are
// outdated, they are all replaced.
//
// Starling's stores keep the State themselves, so that their backups have it. For other stores it is
// a file.
//
// The name of the server does not matter for finding the State, because the old server often gets
// another name before the last run.
type State struct {
	path    string
	file    *filelock.File // also the lock
	log     *importlog.Log // nil: the State is in the file
	out     io.Writer      // the file or the log
	again   bool           // the records in the store do not count
	replace bool           // the next save replaces all lines in the store
	head    stateHead
	records []*record
	lines   int  // number of lines written since the last rewrite
	dirty   bool // a line was written since the file was opened
}

// stateHead is the first line of the file.
type stateHead struct {
	Version int    `json:"version"`
	Account string `json:"account"`
	User    string `json:"user"` // remote login name
}

const stateVersion = 1

// A stateLine is any further line. It describes a change to the record of one folder.
type stateLine struct {
	Folder   string `json:"folder"`
	Validity uint32 `json:"validity"`
	// If Box is set, an empty record for this local mailbox replaces the folder's record.
	Box    string   `json:"box,omitempty"`
	Server string   `json:"server,omitempty"`
	Next   imap.UID `json:"next,omitempty"`
	// These four describe the messages to add, in the same order.
	RemoteUIDs   []run     `json:"There,omitempty"`
	LocalUIDs    []run     `json:"Here,omitempty"`
	Flags        []flagRun `json:"Flags,omitempty"`
	Fingerprints []byte    `json:"Prints,omitempty"`

	Drop       imap.UIDSet `json:"drop,omitempty"`
	Subscribed bool        `json:"subscribed,omitempty"`
	Settled    bool        `json:"settled,omitempty"`
	Mark       *mark       `json:"mark,omitempty"`
	// Compared replaces record.compared.
	Compared *mailbox.ModSeq `json:"compared,omitempty"`
	// Rights replaces the known rights of other users.
	Rights *map[string]string `json:"rights,omitempty"`
}

// A run is a range of consecutive UIDs, given by the first and the last one.
type run [2]imap.UID

// A flagRun means that the next Count messages have these flags.
type flagRun struct {
	Count int           `json:"n"`
	Flags mailbox.Flags `json:"f"`
}

// OpenState opens the State for a local account and the remote account with the login name user.
// It creates the directory and the file if they do not exist.
// If again is true, it removes all records, so that the next run starts from the beginning. The
// caller must close the State. The error is transfer.ErrBusy if another run uses the State.
func OpenState(folder string, account mailbox.AccountID, user string, again bool) (_ *State, err error) {
	head := stateHead{stateVersion, account.String(), user}
	sum := sha256.Sum256([]byte(head.Account + "\x00imap\x00" + user))
	s := &State{path: filepath.Join(folder, hex.EncodeToString(sum[:16])+".imap"), head: head, again: again}
	const remedy = "remove the file, and the next import recognises messages by their content"
	s.file, err = jsonlog.Open(s.path, head, again, transfer.ErrBusy, remedy, s.replay)
	if err != nil {
		return nil, err
	}
	s.out = s.file
	return s, nil
}

// record returns the record of a folder with this UIDVALIDITY, or nil.
func (s *State) record(name string, validity uint32) *record {
	i := slices.IndexFunc(s.records, func(r *record) bool { return r.name == name && r.validity == validity })
	if i < 0 {
		return nil
	}
	return s.records[i]
}

// latest returns the newest record of a folder with any UIDVALIDITY, or nil if there is none. It
// ignores except, which may be nil.
func (s *State) latest(name string, except *record) *record {
	for _, r := range slices.Backward(s.records) {
		if r.name == name && r != except {
			return r
		}
	}
	return nil
}

func (s *State) replay(l stateLine) error {
	s.lines++
	r := s.record(l.Folder, l.Validity)
	if l.Box != "" {
		box, err := mailbox.ParseID(l.Box)
		if err != nil {
			return err
		}
		r = s.anew(l.Folder, l.Validity, box)
	}
	if r == nil {
		return errors.New("a line belongs to an unknown folder")
	}
	pairs, err := l.pairs()
	if err != nil {
		return err
	}
	if len(pairs) == 0 { // otherwise Drop has the messages that add replaces
		r.drop(l.Drop)
	}
	r.add(pairs)
	r.server = cmp.Or(l.Server, r.server)
	r.next = max(r.next, l.Next)
	r.subscribed = r.subscribed || l.Subscribed
	r.settled = r.settled || l.Settled
	if l.Mark != nil || len(pairs) > 0 {
		r.mark = l.Mark
	}
	if l.Compared != nil {
		r.compared = *l.Compared
	}
	if l.Rights != nil {
		r.rights = *l.Rights
	}
	return nil
}

// note writes a line about the folder of the record r.
func (s *State) note(r *record, l stateLine) error {
	l.Folder, l.Validity = r.name, r.validity
	s.lines++
	s.dirty = true
	return jsonlog.Append(s.out, l)
}

// begin creates an empty record for a folder and its local mailbox.
func (s *State) begin(name string, validity uint32, server string, box mailbox.ID) (*record, error) {
	r := s.anew(name, validity, box)
	r.server = server
	return r, s.note(r, stateLine{Box: box.String(), Server: server})
}

// maxFormer is the number of records with an earlier UIDVALIDITY that are kept for a folder. Some
// servers report a new UIDVALIDITY in each run.
const maxFormer = 3

func (s *State) anew(name string, validity uint32, box mailbox.ID) *record {
	former := 0
	for i, r := range slices.Backward(s.records) {
		if r.name != name {
			continue
		}
		former++
		if r.validity == validity || former > maxFormer {
			s.records = slices.Delete(s.records, i, i+1)
		}
	}
	r := &record{name: name, validity: validity, box: box}
	s.records = append(s.records, r)
	return r
}

// saveMessages records messages that are new or have new flags.
func (s *State) saveMessages(r *record, pairs []pair) error {
	if len(pairs) == 0 {
		return nil
	}
	var again imap.UIDSet
	for _, p := range pairs {
		if _, ok := r.find(p.there); ok {
			again.AddNum(p.there)
		}
	}
	r.add(pairs)
	r.mark = nil
	l := lineOf(pairs)
	l.Drop = again
	return s.note(r, l)
}

// dropMessages removes the messages with these remote UIDs.
func (s *State) dropMessages(r *record, there imap.UIDSet) error {
	r.drop(there)
	return s.note(r, stateLine{Drop: there})
}

// settle records that a run has imported all messages of the folder.
func (s *State) settle(r *record) error {
	if r.settled {
		return nil
	}
	r.settled = true
	return s.note(r, stateLine{Settled: true})
}

// saveMark records the STATUS of the folder after a complete import.
func (s *State) saveMark(r *record, m mark) error {
	if r.mark != nil && *r.mark == m {
		return nil
	}
	r.mark = &m
	return s.note(r, stateLine{Mark: &m})
}

// saveCompared records the local mod-sequence up to which all flags equal the remote ones, or 0.
func (s *State) saveCompared(r *record, modSeq mailbox.ModSeq) error {
	if r.compared == modSeq {
		return nil
	}
	r.compared = modSeq
	return s.note(r, stateLine{Compared: &modSeq})
}

// Close closes the file. If it has the State, and many lines are outdated, Close first replaces it by
// a shorter one.
func (s *State) Close() error {
	if s.log != nil {
		return s.file.Close()
	}
	var err error
	if s.lines > 4*len(s.records)+16 {
		err = atomicfile.Fill(s.path, s.writeAll)
	} else if s.dirty {
		err = s.file.Sync()
	}
	return errors.Join(err, s.file.Close())
}

func (s *State) writeAll(file *os.File) error {
	w := bufio.NewWriter(file)
	return errors.Join(jsonlog.Append(w, s.head), s.writeRecords(w), w.Flush())
}

// writeRecords writes one line for each record.
func (s *State) writeRecords(w io.Writer) (err error) {
	for _, r := range s.records {
		l := lineOf(r.messages)
		l.Folder = r.name
		l.Validity = r.validity
		l.Box = r.box.String()
		l.Server = r.server
		l.Next = r.next
		l.Subscribed = r.subscribed
		l.Settled = r.settled
		l.Mark = r.mark
		if r.compared != 0 {
			l.Compared = &r.compared
		}
		if len(r.rights) > 0 {
			l.Rights = &r.rights
		}
		err = errors.Join(err, jsonlog.Append(w, l))
	}
	return err
}
