package push

import (
	"crypto/rand"
	"hash/crc32"
	"slices"
	"time"
)

const (
	// A notice waits for further mail: firstQuiet after the first mail, laterQuiet after each
	// further one, and at most longestWait in all.
	firstQuiet  = time.Second
	laterQuiet  = 3 * time.Second
	longestWait = time.Minute
	// changeWait is how long other changes than new mail wait. Apple limits the pushes to a device.
	changeWait = 30 * time.Second
	// maxRecent is the number of mails whose copies a notice recognises. A filter files the copies
	// of a mail together.
	maxRecent = 32
)

// A notice has the news that one device has not got yet. It stays in the store until the device's
// server has accepted or refused it. Stores keep it as JSON, so the names of its fields are
// permanent.
type notice struct {
	ID      string    `json:"id"`
	Since   time.Time `json:"since"`
	Changes int       `json:"changes"` // calls of add; 0: there is no notice
	Mails   int       `json:"mails"`
	Latest  []string  `json:"latest,omitempty"` // about the last mails, the newest first
	// Folders has the changed folders, each with the value of Changes after its last change.
	Folders map[string]int `json:"folders,omitempty"`
	Recent  []filedMail    `json:"recent,omitempty"` // the oldest first
	// Verified means that all mails are known to be in the device's own account on a backend.
	// Then the notice is sent without checkInbox.
	Verified bool `json:"verified,omitempty"`
	// The notice is sent after both times. Held is the end of a lease, or of the pause after a
	// failure.
	Due  time.Time `json:"due"`
	Held time.Time `json:"held,omitzero"`
}

// A filedMail is a mail that a notice has counted.
type filedMail struct {
	Folder    string `json:"folder"`
	MessageID uint32 `json:"message_id"` // a checksum
}

// A change is news about one folder.
type change struct {
	folder   string
	mails    []mailText // empty for other changes than new mail
	verified bool       // as in notice
}

// A mailText describes a mail for one device.
type mailText struct{ text, messageID string }

// add adds a change to the notice.
func (n *notice) add(c change, now time.Time) {
	if n.Changes == 0 {
		*n = notice{ID: rand.Text(), Since: now, Due: now.Add(changeWait), Verified: true}
	}
	n.Changes++
	n.Verified = n.Verified && c.verified
	if n.Folders == nil {
		n.Folders = make(map[string]int)
	}
	n.Folders[c.folder] = n.Changes
	for _, m := range c.mails {
		n.addMail(c.folder, m, now)
	}
}

// addMail counts a mail, unless the notice has its copy from another folder.
func (n *notice) addMail(folder string, m mailText, now time.Time) {
	if m.messageID != "" {
		filed := filedMail{Folder: folder, MessageID: crc32.ChecksumIEEE([]byte(m.messageID))}
		if slices.ContainsFunc(n.Recent, filed.isCopyOf) {
			return
		}
		n.Recent = append(n.Recent, filed)
		n.Recent = n.Recent[max(0, len(n.Recent)-maxRecent):]
	}
	n.Mails++
	n.Latest = slices.Insert(n.Latest, 0, m.text)
	n.Latest = n.Latest[:min(len(n.Latest), maxListed)]
	quiet := laterQuiet
	if n.Mails == 1 {
		quiet = firstQuiet
	}
	left := n.Since.Add(longestWait).Sub(now)
	n.Due = now.Add(min(quiet, left))
}

func (m filedMail) isCopyOf(o filedMail) bool {
	return m.MessageID == o.MessageID && m.Folder != o.Folder
}

// remove takes away the news of sent, an earlier state of n. The rest is a new notice: with the
// same ID, ntfy would show it in place of the sent one.
func (n *notice) remove(sent *notice, now time.Time) {
	n.ID = rand.Text()
	n.Since = now
	n.Held = time.Time{}
	n.Changes -= sent.Changes
	n.Mails -= sent.Mails
	n.Latest = n.Latest[:min(len(n.Latest), n.Mails)]
	remaining := make(map[string]int)
	for folder, last := range n.Folders {
		if last > sent.Changes {
			remaining[folder] = last - sent.Changes
		}
	}
	n.Folders = remaining
	if n.Mails == 0 {
		n.Due = now.Add(changeWait)
	}
}

// wait returns the time until the notice may be sent.
func (n *notice) wait() time.Duration { return max(time.Until(n.Due), time.Until(n.Held)) }
