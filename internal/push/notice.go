package push

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/webhook"
)

const (
	// A notice waits for further mail: firstQuiet after the first mail, laterQuiet after each further
	// one, and at most longestWait in all.
	firstQuiet  = time.Second
	laterQuiet  = 3 * time.Second
	longestWait = time.Minute
	// changeWait is how long other changes than new mail wait. Apple limits the pushes to a device.
	changeWait = 30 * time.Second
	// claimLife is how long other nodes leave a notice to the node that sends it.
	claimLife = requestTimeout + 5*time.Second
	// noticeLife is how long a notice is tried again.
	noticeLife = 24 * time.Hour
	// maxListed is the number of mails that a notice describes. ntfy accepts 4,096 bytes.
	maxListed = 5
)

type noticeKey struct {
	account mailbox.AccountID
	device  string
}

// A notice has the news that one device has not got yet. It stays in the store until the device's
// server has accepted or refused it. Stores keep it as JSON, so the names of its fields are permanent.
type notice struct {
	ID      string    `json:"id"`
	Since   time.Time `json:"since"`
	Changes int       `json:"changes"` // calls of add; 0: there is no notice
	Mails   int       `json:"mails"`
	Latest  []string  `json:"latest,omitempty"` // about the last mails, the newest first
	// The notice is sent after both times. Held is the end of a claim, or of the pause after a failure.
	Due  time.Time `json:"due"`
	Held time.Time `json:"held,omitzero"`
}

// add adds new mails by their descriptions. Without any, it adds another change of a folder.
func (n *notice) add(mails []string, now time.Time) {
	if n.Changes++; n.Changes == 1 {
		n.ID, n.Since, n.Due = rand.Text(), now, now.Add(changeWait)
	}
	for _, text := range mails {
		n.Mails++
		n.Latest = append([]string{text}, n.Latest[:min(len(n.Latest), maxListed-1)]...)
		quiet := laterQuiet
		if n.Mails == 1 {
			quiet = firstQuiet
		}
		n.Due = now.Add(min(quiet, n.Since.Add(longestWait).Sub(now)))
	}
}

// remove takes away the news of sent, an earlier state of n.
func (n *notice) remove(sent *notice, now time.Time) {
	n.ID, n.Since, n.Held = rand.Text(), now, time.Time{}
	n.Changes, n.Mails = n.Changes-sent.Changes, n.Mails-sent.Mails
	if n.Latest = n.Latest[:min(len(n.Latest), n.Mails)]; n.Mails == 0 {
		n.Due = now.Add(changeWait)
	}
}

// wait returns the time until the notice may be sent.
func (n *notice) wait() time.Duration { return max(time.Until(n.Due), time.Until(n.Held)) }

func (n *notice) text() (title, text string) {
	title, text = "New mail", strings.TrimSpace(strings.Join(n.Latest, "\n"))
	if n.Mails > 1 {
		title = strconv.Itoa(n.Mails) + " new mails"
	}
	switch more := n.Mails - len(n.Latest); {
	case text == "":
		text = "Please open your mail program."
	case more > 0:
		text += "\nand " + strconv.Itoa(more) + " more"
	}
	return title, text
}

// changeNotice changes a notice in the store, and sets its timer.
func (s *Service) changeNotice(ctx context.Context, key noticeKey, change func(*notice)) error {
	var now notice
	err := update(ctx, s, noticeEntry, key.account, key.device, func(n *notice) bool {
		change(n)
		now = *n
		return n.Changes > 0
	})
	if err == nil && now.Changes > 0 {
		s.schedule(key, now.wait())
	}
	return err
}

// queue adds mails to the notice of a device.
func (s *Service) queue(ctx context.Context, key noticeKey, d *Device, arrived []webhook.Event) error {
	var mails []string
	for _, e := range arrived {
		mails = append(mails, describe(e.Message, d.Shows))
	}
	return s.changeNotice(ctx, key, func(n *notice) { n.add(mails, time.Now()) })
}

// adopt sends the notices whose node has stopped, or has failed to reach the store.
func (s *Service) adopt() error {
	for e, err := range s.o.Entries.EachEntry(s.ctx, noticeEntry) {
		if err != nil {
			return err
		}
		if n, err := decode[notice](e.Value); err == nil && n.wait() < 0 {
			s.schedule(noticeKey{e.Account, e.Key}, 0)
		}
	}
	return nil
}

// schedule sets the timer of a notice. A timer that is early or needless does no harm, since the
// store decides.
func (s *Service) schedule(key noticeKey, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.timers[key]; old != nil {
		old.Stop()
	}
	var t *time.Timer
	t = time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.timers[key] == t && s.ctx.Err() == nil {
			delete(s.timers, key)
			s.running.Go(func() { s.logFailure(s.attempt(key), "cannot change a waiting notice in the store") })
		}
	})
	s.timers[key] = t
}

// attempt claims a notice if it is due, sends it, and records the result.
func (s *Service) attempt(key noticeKey) error {
	var claimed notice
	err := s.changeNotice(s.ctx, key, func(n *notice) {
		if claimed = (notice{}); n.wait() <= 0 {
			n.Held = time.Now().Add(claimLife)
			claimed = *n
		}
	})
	if err != nil || claimed.Changes == 0 {
		return err
	}
	pause := s.deliver(key, &claimed)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), time.Second) // also during Close
	defer cancel()
	if s.ctx.Err() == nil {
		ctx = s.ctx
	}
	return s.changeNotice(ctx, key, func(n *notice) {
		switch {
		case n.ID != claimed.ID: // the claim has ended, and another node has sent the notice
		case pause > 0:
			n.Held = time.Now().Add(pause)
		default:
			n.remove(&claimed, time.Now())
		}
	})
}

// deliver sends a notice if its device is still valid. It returns the pause before another attempt,
// or 0 if the notice is done with.
func (s *Service) deliver(key noticeKey, n *notice) (pause time.Duration) {
	var u mailbox.User
	d, err := s.find(s.ctx, key.account, key.device)
	if err == nil {
		u, err = s.o.User(s.ctx, d.User)
	}
	switch {
	case err == errNoDevice, err == nil && u.Account == key.account && (d.ended(&u) || u.Disabled || u.Locked() || !s.offers(&d)):
		return 0
	case err == nil && u.Account != key.account:
		err = errors.New("the user has a new name") // followUser will give it to the device
	case err == nil:
		title, text := n.text()
		err = s.send(s.ctx, &d, n.ID, title, text)
	}
	if err == nil {
		s.count(&d, "sent")
		return 0
	}
	age, result := time.Since(n.Since), "delayed"
	pause = min(max(age/2, time.Second), 5*time.Minute)
	r, answered := errors.AsType[*refusal](err)
	switch {
	case s.ctx.Err() != nil:
		return time.Millisecond // for the next node
	case answered && r.ends(&d):
		pause, result = 0, "gone"
		s.logFailure(s.drop(s.ctx, key.account, func(o Device) bool { return o.ID == d.ID && r.ends(&o) }), "cannot remove a device")
	case answered && !r.temporary(), age > noticeLife:
		pause, result = 0, "failed"
	case answered:
		pause = max(pause, min(r.pause, time.Hour))
	}
	s.count(&d, result)
	if due, more := s.lines.Due(d.Server + " " + result); due {
		s.o.Log.Warn().Err(err).Str("user", d.User).Str("device", key.device).Str("kind", d.Kind).Str("server", d.Server).
			Str("result", result).Int("and_before", more).Msg("a notice was not sent")
	}
	return pause
}

// An Outcome is a kind of device and the result of an attempt: sent; delayed, for another attempt;
// failed; or gone, if Apple no longer knows the device.
type Outcome struct{ Kind, Result string }

func (s *Service) count(d *Device, result string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.Kind != "" {
		s.counts[Outcome{d.Kind, result}]++
	}
}

// Stats counts this node's attempts to send notices.
func (s *Service) Stats() map[Outcome]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}
