package incoming

import (
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/mailstore/blob"
)

// maxThreadKeys is the largest number of message IDs by which the store looks for the thread of a
// message.
const maxThreadKeys = 20

// A Draft is a received message with all its data to be stored. Its fields must not be changed,
// except Body.
type Draft struct {
	Bytes     int64    // size of the message, unpacked
	Data      []byte   // the message, packed as Encoding says; with a Blob, see Frames
	Encoding  Encoding // of Data and Blob
	Blob      blob.ID  // zero if the message is in Data
	EmailID   [16]byte // the first half of the SHA-256 of the message
	Structure []byte   // input of message.Decode
	Preview   string
	// Thread is the ID for a new thread. It is used if the store knows no other message of the
	// thread.
	Thread [16]byte
	// Keys are hashes of the message IDs that identify the thread: first the message's own ID (if
	// HasID is set), then the IDs of the messages that it answers, nearest first.
	Keys  [][16]byte
	HasID bool

	// Body is set and used only by the store. If it is not 0, the store has already written
	// the message under this number.
	Body int64

	rc        *Receiver
	blobRef   *blobRef // of Blob; the draft is a user until Discard
	mu        sync.Mutex
	discarded bool
}

// Size returns the size of the message in bytes.
func (d *Draft) Size() int64 { return d.Bytes }

// Memory returns how many bytes of memory the draft takes, approximately. If the message is in a
// blob, this is much less than its size.
func (d *Draft) Memory() int64 { return int64(len(d.Data) + len(d.Structure) + len(d.Preview)) }

// learn sets the fields that come from the parser and the hash.
func (d *Draft) learn(w *work) {
	m := w.parser.Finish()
	sum := w.hash.Sum(nil)
	copy(d.EmailID[:], sum)
	d.Bytes = m.Size
	d.Preview = m.Preview
	if d.Blob.IsZero() && m.Size <= Small {
		m.Preview = ""
	}
	d.Structure = m.AppendBinary(nil)

	add := func(id string) {
		if id != "" && len(d.Keys) < maxThreadKeys {
			d.Keys = append(d.Keys, threadKey(id))
		}
	}
	add(m.MessageID)
	d.HasID = len(d.Keys) > 0
	for _, id := range m.InReplyTo {
		add(id)
	}
	for _, id := range slices.Backward(m.References) {
		add(id)
	}
	switch {
	case len(m.References) > 0 && m.References[0] != "":
		d.Thread = threadKey(m.References[0])
	case len(d.Keys) > 0:
		d.Thread = d.Keys[len(d.Keys)-1]
	default:
		d.Thread = d.EmailID
	}
}

func threadKey(id string) (key [16]byte) {
	sum := sha256.Sum256([]byte(id))
	copy(key[:], sum[:])
	return key
}

// use makes the caller a user of the draft's blobRef. It returns false if the draft was discarded.
func (d *Draft) use() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.discarded {
		return false
	}
	d.blobRef.add()
	return true
}

// Discard releases the draft. An append in progress can still read its bytes.
func (d *Draft) Discard() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.discarded {
		d.discarded = true
		d.blobRef.release(false)
	}
}

// A draftHolder is a Draft, or a store's type that embeds one.
type draftHolder interface {
	draft() *Draft
}

var (
	_ draftHolder = (*Draft)(nil)
)

// draft finds the Draft in a mailstore.Draft that embeds it.
func (d *Draft) draft() *Draft { return d }

// From reports whether rc received the draft.
func (d *Draft) From(rc *Receiver) bool { return d.rc == rc }
