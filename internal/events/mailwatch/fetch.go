package mailwatch

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// A damaged message must not hold up later ones, and a temporary failure must not cost a
// description. The server's answer often does not tell which of the two it is: Dovecot ends the
// connection for both. So a message counts as damaged only if it fails repeatedly right after the
// server has sent another message of the mailbox.

const (
	// maxStrikes is the number of such failures after which a message is reported as missing.
	maxStrikes = 3
	// maxDelay is how long a message may hold up later ones if the server calls its failure
	// temporary, and sends the other messages.
	maxDelay = time.Hour
	// lastMessageDelay is how long a failing message waits for a later one to be compared with. It
	// holds up nothing meanwhile. After that, the last reported message serves.
	lastMessageDelay = 5 * time.Minute
)

// A suspect is the first unreported message of a mailbox in which a FETCH has failed. It exists only
// in the memory of the node.
type suspect struct {
	uid         imap.UID
	since       time.Time // of its first failure
	lastFailure time.Time
	attempts    int
	strikes     int  // failures right after the server has sent another message
	transient   bool // the server has called the last failure temporary
}

func (s *suspect) damaged() bool {
	return s.strikes >= maxStrikes && (!s.transient || time.Since(s.since) > maxDelay)
}

// lastFailure returns when a FETCH in a mailbox has failed, or zero if the last one has succeeded.
func (a *account) lastFailure(name string) time.Time {
	s := a.suspects[name]
	if s == nil {
		return time.Time{}
	}
	return s.lastFailure
}

// A fetchError is a failure to read the content of new messages.
type fetchError struct{ error }

func (e fetchError) Unwrap() error { return e.error }

func isFetchError(err error) bool {
	_, ok := errors.AsType[fetchError](err)
	return ok
}

// transient reports whether the server says that a failure will pass. SERVERBUG is Dovecot's code
// for a damaged message.
func transient(err error) bool {
	return imapclient.Transient(err) && imapclient.CodeOf(err) != imap.ResponseCodeServerBug
}

// fetch reads the messages of batch, which are the first of the unreported ones. A message that is
// gone or damaged has no Summary. After an error the result has the messages before the failure.
func (s *scan) fetch(ctx context.Context, batch []imap.UID, unreported imap.UIDSet) ([]*upstream.Peeked, error) {
	if len(batch) == 0 {
		return nil, nil
	}
	if s.poll.account.suspects[s.box.Name] != nil {
		return s.fetchSingly(ctx, batch, unreported)
	}
	messages, err := s.fetchTogether(ctx, batch...)
	if err != nil {
		return nil, s.noteFailure(batch[0], err)
	}
	return messages, nil
}

func (s *scan) fetchTogether(ctx context.Context, uids ...imap.UID) ([]*upstream.Peeked, error) {
	found, err := s.server.Fetch(ctx, uidset.Of(uids...), true)
	if err != nil {
		return nil, err
	}
	err = checkContent(ctx, s.server, s.box.Info, uids, found)
	if err != nil {
		return nil, err
	}
	messages := make([]*upstream.Peeked, len(uids))
	for i, uid := range uids {
		messages[i] = cmp.Or(found[uid], &upstream.Peeked{UID: uid})
	}
	return messages, nil
}

var errNoContent = errors.New("the server has the message, but sends no content")

// checkContent returns an error if a FETCH has ended with OK, but without the content of a message that
// still exists. A replica that lags behind answers like that.
func checkContent(
	ctx context.Context,
	server *upstream.Peeker,
	box mailstore.Info,
	uids []imap.UID,
	found map[imap.UID]*upstream.Peeked,
) error {
	var lacking imap.UIDSet
	for _, uid := range uids {
		if found[uid] == nil || found[uid].Summary == nil {
			lacking.AddNum(uid)
		}
	}
	if len(lacking) == 0 {
		return nil
	}
	existing, err := server.Open(ctx, &box, lacking, time.Time{})
	if err == nil && len(existing) > 0 {
		return errNoContent
	}
	return err
}

// fetchSingly reads one message after the other, to find the one that fails.
func (s *scan) fetchSingly(ctx context.Context, batch []imap.UID, unreported imap.UIDSet) ([]*upstream.Peeked, error) {
	suspects := s.poll.account.suspects
	suspect := suspects[s.box.Name]
	var messages []*upstream.Peeked
	for _, uid := range batch {
		if uid == suspect.uid && suspect.damaged() {
			messages = append(messages, &upstream.Peeked{UID: uid})
			continue
		}
		othersWork := uid == suspect.uid && s.othersWork(ctx, suspect, unreported)
		one, err := s.fetchTogether(ctx, uid)
		if err != nil && othersWork {
			suspect.strikes++
		}
		if err != nil {
			return messages, s.noteFailure(uid, err)
		}
		messages = append(messages, one...)
	}
	delete(suspects, s.box.Name)
	return messages, nil
}

// othersWork reports whether the server sends another message than the suspect. It tries a different
// one each time, since several may be damaged. The first attempt does without, because the suspect
// may only have been in a batch with a damaged message.
func (s *scan) othersWork(ctx context.Context, suspect *suspect, unreported imap.UIDSet) bool {
	if suspect.attempts <= 1 || suspect.transient && time.Since(suspect.since) < maxDelay {
		return false
	}
	others := firstUIDs(uidset.Above(unreported, suspect.uid), maxBatch)
	if s.position.LastUID != 0 && time.Since(suspect.since) > lastMessageDelay {
		others = append(others, s.position.LastUID)
	}
	if len(others) == 0 {
		return false
	}
	// The candidates are tried from the last one on. One that has worked is used again.
	comparisons := suspect.attempts - 2 // the first two attempts made none
	misses := comparisons - suspect.strikes
	other := others[len(others)-1-misses%len(others)]
	messages, err := s.fetchTogether(ctx, other)
	return err == nil && messages[0].Summary != nil
}

// noteFailure records that a message could not be read, and returns the error for the poll.
func (s *scan) noteFailure(uid imap.UID, err error) error {
	a := s.poll.account
	if a.suspects == nil {
		a.suspects = map[string]*suspect{}
	}
	failed := a.suspects[s.box.Name]
	if failed == nil || failed.uid != uid {
		failed = &suspect{uid: uid, since: time.Now()}
		a.suspects[s.box.Name] = failed
	}
	failed.attempts++
	failed.lastFailure = time.Now()
	failed.transient = transient(err)
	return fetchError{&mailbox.Error{Kind: mailbox.Unavailable, Op: "UID " + uidset.Of(uid).String(), Err: err}}
}
