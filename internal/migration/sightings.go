package migration

import (
	"errors"
	"os"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/base/jsonlog"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// A fingerprint identifies a message without its UID, which a copier may change, and which the target may
// give to mail of its own.
type fingerprint struct {
	Size     int64 `json:"size"`
	Received int64 `json:"date"` // in seconds
}

func fingerprintOf(m imapimport.Message) fingerprint { return fingerprint{m.Size, m.Received.Unix()} }

// sightings has the messages that were seen at the source in all runs of a migration. Only messages with
// their fingerprints are known to be copies. A file keeps them. If it loses some, runs refuse too much.
type sightings struct {
	file *filelock.File

	// incomplete means that a copy was made whose messages the file lacks.
	incomplete bool

	seen   map[folderID]map[sighting]bool
	counts map[fingerprint]int // of the sightings in all folders

	// These have the OriginalSize of each resizedCopy.
	sizesByCopy        map[copyID]int64
	sizesByFingerprint map[fingerprint]int64
}

type folderID struct {
	Name        string `json:"name"`
	UIDValidity uint32 `json:"uidvalidity"`
}

type sighting struct {
	UID imap.UID `json:"uid"`
	fingerprint
}

type sightingsHead struct {
	Sightings int `json:"sightings"` // the version of the format
}

type sightingsLine struct {
	Folder   folderID   `json:"folder"`
	Messages []sighting `json:"messages"`
	// Incomplete is set in a line without messages.
	Incomplete bool `json:"incomplete,omitempty"`
	// Resized is set in a line without messages too.
	Resized []resizedCopy `json:"resized,omitempty"`
}

// openSightings opens or creates a file. With empty, it forgets the content. The caller must call close.
func openSightings(path string, empty bool) (s *sightings, err error) {
	s = &sightings{
		seen:               map[folderID]map[sighting]bool{},
		counts:             map[fingerprint]int{},
		sizesByCopy:        map[copyID]int64{},
		sizesByFingerprint: map[fingerprint]int64{},
	}
	replay := func(line sightingsLine) error {
		s.incomplete = s.incomplete || line.Incomplete
		s.insertResized(line.Resized)
		for _, m := range line.Messages {
			s.insert(line.Folder, m)
		}
		return nil
	}
	busy := errors.New("another command is migrating this user")
	s.file, err = jsonlog.Open(path, sightingsHead{1}, empty, busy, "delete the file", replay)
	return s, err
}

// close closes the file, and removes it unless a later run needs it.
func (s *sightings) close(needed bool) {
	if !needed {
		_ = os.Remove(s.file.Name()) // the next migration empties it
	}
	_ = s.file.Close() // the writes have reported their errors
}

// add records the messages in folders of the source.
func (s *sightings) add(boxes ...imapimport.Mailbox) error {
	for _, b := range boxes {
		line := sightingsLine{Folder: folderID{b.Name, b.UIDValidity}}
		for _, m := range b.Messages {
			seen := sighting{m.UID, fingerprintOf(m)}
			if s.insert(line.Folder, seen) {
				line.Messages = append(line.Messages, seen)
			}
		}
		if len(line.Messages) == 0 {
			continue
		}
		if err := jsonlog.Append(s.file, line); err != nil {
			return err
		}
	}
	return nil
}

// addResized records copies, also for later runs.
func (s *sightings) addResized(copies []resizedCopy) error {
	if len(copies) == 0 {
		return nil
	}
	s.insertResized(copies)
	return jsonlog.Append(s.file, sightingsLine{Resized: copies})
}

func (s *sightings) insertResized(copies []resizedCopy) {
	for _, c := range copies {
		s.sizesByCopy[c.copyID] = c.OriginalSize
		s.sizesByFingerprint[c.fingerprint] = c.OriginalSize
	}
}

// markIncomplete sets s.incomplete, also for later runs.
func (s *sightings) markIncomplete() error {
	if s.incomplete {
		return nil
	}
	s.incomplete = true
	return jsonlog.Append(s.file, sightingsLine{Incomplete: true})
}

// insert reports whether a sighting is new.
func (s *sightings) insert(folder folderID, m sighting) bool {
	seen := s.seen[folder]
	if seen == nil {
		seen = map[sighting]bool{}
		s.seen[folder] = seen
	}
	if seen[m] {
		return false
	}
	seen[m] = true
	s.counts[m.fingerprint]++
	return true
}

// count returns the number of the source's messages that have had a fingerprint.
func (s *sightings) count(f fingerprint) int {
	return s.counts[f]
}

// inFolders returns the sightings in the folders with a UIDVALIDITY.
func (s *sightings) inFolders(uidValidity uint32) (list []map[sighting]bool) {
	for folder, seen := range s.seen {
		if folder.UIDValidity == uidValidity {
			list = append(list, seen)
		}
	}
	return list
}
