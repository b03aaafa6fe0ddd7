package clustertest

import (
	"fmt"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// work sends a random command. The caller holds mu.
func (c *client) work() {
	p := c.selected
	if p == nil {
		c.open(c.anyBox())
		return
	}
	n := len(p.UIDs)
	switch what := c.rnd.IntN(100); {
	case n == 0 && what < 80, what < 14:
		c.append(c.anyBox())
	case what < 20:
		c.idle()
	case what < 24:
		c.send("NOOP", nil)
	case n == 0:
		c.open(c.anyBox())
	case n > 40:
		c.sendf(nil, `STORE 1:%d +FLAGS.SILENT (\Deleted)`, n-10)
		c.forget(p.UIDs[:n-10])
		c.script = append(c.script, func() { c.send("EXPUNGE", c.expunged(p)) })
	case what < 42:
		c.store(false)
	case what < 50:
		c.store(true)
	case what < 58:
		c.send("EXPUNGE", c.expunged(p))
	case what < 61:
		c.sendf(nil, "UID EXPUNGE %d:*", max(1, p.UIDs[c.rnd.IntN(n)]))
	case what < 66:
		c.transfer("COPY")
	case what < 71:
		c.transfer("MOVE")
	case what < 77:
		c.sendf(nil, "FETCH %d:* (UID FLAGS)", 1+c.rnd.IntN(n))
	case what < 80:
		c.send("UID FETCH 1:* (FLAGS)", nil)
	case what < 81:
		c.sendf(nil, "FETCH %d (UID ENVELOPE)", 1+c.rnd.IntN(n))
	case what < 83:
		c.sendf(nil, "FETCH %d (UID BODY[])", 1+c.rnd.IntN(n))
	case what < 86:
		c.send("SEARCH UNSEEN", nil)
	case what < 89:
		c.send("UID SEARCH FLAGGED", nil)
	case what < 91:
		c.sendf(nil, "STATUS %s (MESSAGES UNSEEN UIDNEXT)", c.anyBox().name)
	case what < 94:
		c.send("UNSELECT", func(ok bool, _ string) { c.unselected(ok) })
	case what < 97:
		c.open(c.anyBox())
	default:
		c.hangUp()
	}
}

func (c *client) anyBox() *box { return c.user.boxes[c.rnd.IntN(len(c.user.boxes))] }

func (c *client) unselected(ok bool) {
	if ok {
		c.selected = nil
	}
}

func (c *client) idle() { c.send("IDLE", nil) }

// append appends one message.
func (c *client) append(to *box) {
	p := c.selected
	flags := ""
	if c.rnd.IntN(2) == 0 {
		flags = "(" + c.anyFlag() + ") "
	}
	text := fmt.Sprintf("Subject: %s %d\r\n\r\n", c.name, c.tags)
	c.sendf(nil, "APPEND %s %s{%d+}\r\n%s", to.name, flags, len(text), text)
	sent := c.command
	sent.done = func(ok bool, answer string) {
		if !ok {
			return
		}
		uids := code(answer, "APPENDUID", 1)
		if len(uids) != 1 {
			c.complain(answer, "no APPENDUID")
			return
		}
		m := to.truth.message(uids[0])
		switch {
		case m == nil:
			c.complain(answer, "the message is not in the store")
		case p != nil && p == c.selected && p.box == to && m.expunged == 0 && !sent.exists && !c.in.storeFailed(sent.began):
			c.complain(answer, "the server has not reported the new message")
		}
	}
}

// code returns the UIDs in an argument of the response code with this name. Arguments count from 0.
func code(answer, name string, argument int) (uids []imap.UID) {
	_, after, ok := strings.Cut(answer, "["+name+" ")
	if !ok {
		return nil
	}
	after, _, _ = strings.Cut(after, "]")
	if words := strings.Fields(after); argument < len(words) {
		for uid := range imaptest.UIDs(words[argument]) {
			uids = append(uids, uid)
		}
	}
	return uids
}

func (c *client) anyFlag() string {
	return pick(c.rnd, `\Seen`, `\Flagged`, `\Answered`, "word", "other")
}

// store changes the flags of some messages.
func (c *client) store(deleted bool) {
	p := c.selected
	from := c.rnd.IntN(len(p.UIDs))
	to := min(from+c.rnd.IntN(3), len(p.UIDs)-1)
	some := append([]imap.UID(nil), p.UIDs[from:to+1]...)
	flag, op, silent := c.anyFlag(), []string{"+", "-", ""}[c.rnd.IntN(3)], c.rnd.IntN(2) == 0
	if deleted {
		flag, op = `\Deleted`, []string{"+", "+", "+", "-"}[c.rnd.IntN(4)]
	}
	what := op + "FLAGS"
	if silent {
		what += ".SILENT"
		c.forget(some)
	}
	known := true
	for _, uid := range some {
		known = known && uid != 0
	}
	if known && c.rnd.IntN(3) == 0 {
		c.sendf(nil, "UID STORE %s %s (%s)", list(some), what, flag)
	} else {
		c.sendf(nil, "STORE %d:%d %s (%s)", from+1, to+1, what, flag)
	}
	sent := c.command
	sent.done = func(ok bool, answer string) {
		if !ok {
			return
		}
		for _, uid := range some {
			if uid == 0 {
				continue
			}
			m := p.box.truth.message(uid)
			switch {
			case m.expunged > 0: // perhaps before this command
			case !m.had(op, flag):
				const format = "after %q, UID %d must have had the new flags, but has had only %v"
				c.complain(answer, fmt.Sprintf(format, sent.text, uid, m.versions))
			case c.in.storeFailed(sent.began):
				// A stored change gets OK even if it cannot be read back
				// (docs/internals/design/events.md#tagged-responses). The client's flags must still
				// be right at the end of the run.
			case !silent && !sent.fetched[uid]:
				c.complain(answer, fmt.Sprintf("after %q, no response mentioned UID %d", sent.text, uid))
			}
		}
	}
}

// had reports whether the message ever had the flags that STORE asked for. The current flags do not
// show this, because other clients may have changed them afterwards.
func (m *message) had(op, flag string) bool {
	for _, v := range m.versions {
		has := strings.Contains(" "+v.flags+" ", " "+flag+" ")
		if has == (op != "-") && (op != "" || v.flags == flag) {
			return true
		}
	}
	return false
}

// forget discards the client's knowledge of messages' flags, because it is about to change them
// with .SILENT.
func (c *client) forget(uids []imap.UID) {
	for _, uid := range uids {
		delete(c.selected.Flags, uid)
	}
}

// transfer copies or moves some messages.
func (c *client) transfer(what string) {
	p, to := c.selected, c.anyBox()
	if to == p.box && what == "MOVE" {
		what = "COPY"
	}
	from := c.rnd.IntN(len(p.UIDs))
	last := min(from+c.rnd.IntN(3), len(p.UIDs)-1)
	c.sendf(func(ok bool, answer string) {
		for _, uid := range code(answer, "COPYUID", 2) {
			if to.truth.message(uid) == nil {
				c.complain(answer, "the copy is not in the store")
			}
		}
	}, "%s %d:%d %s", what, from+1, last+1, to.name)
}

// expunged checks after EXPUNGE that the server has reported all removed messages. This can be
// checked only if the client is the only one on its node that removes messages.
func (c *client) expunged(p *picture) func(ok bool, answer string) {
	var deleted []imap.UID
	for uid, flags := range p.Flags {
		if strings.Contains(flags, `\Deleted`) {
			deleted = append(deleted, uid)
		}
	}
	began := time.Now()
	return func(ok bool, answer string) {
		if !ok || c.selected != p || c.in.storeFailed(began) {
			return
		}
		for _, uid := range deleted {
			flags, counted := p.Flags[uid]
			if !counted || !strings.Contains(flags, `\Deleted`) {
				continue
			}
			if m := p.box.truth.message(uid); m.expunged > 0 && m.by == c.in.node.name && c.in.singleWorker() {
				c.complain(answer, fmt.Sprintf("UID %d was expunged, but the server has not reported it", uid))
			}
		}
	}
}
