//go:build unix

package compare

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

const allRights = "lrswite"

// run runs the steps. Changes of the password and the other episodes take a second or more, so they
// come at regular intervals, and each kind of them in turn.
func (c *comparison) run(steps int) {
	const stepsPerPassword = 70
	episodes := c.episodes()
	stepsPerEpisode := max(1, min(steps, 500)/(len(episodes)+1))
	c.passwords = []*password{{text: firstPassword}}
	c.outside = c.loginOutside("outside", side.user, firstPassword)
	c.owner = c.loginOutside("owner", side.owner, firstPassword)
	c.both(c.owner, text("CREATE %s", team))
	c.setRights(allRights)
	turn, episode := c.rand.IntN(4), 0
	for c.step = 1; c.step <= steps; c.step++ {
		switch n := c.rand.IntN(100); {
		case c.step%stepsPerPassword == 0:
			turn++
			c.changePassword(turn%2 == 0 && c.server.reassign != nil, turn%4 < 2)
		case c.step%stepsPerEpisode == 0:
			episodes[episode%len(episodes)]()
			episode++
		case len(c.devices) == 0 || len(c.devices) < maxDevices && c.hasRoom() && n < 30:
			c.addDevice(c.anyPassword())
		case n < 75:
			c.act(pick(c, c.devices...))
		case n < 84:
			c.deliver()
		case n < 91:
			c.changeMessages()
		case n < 93:
			c.changeFolder(c.outside)
		case n < 96:
			c.setRights(pick(c, "", "l", "lr", allRights, allRights, allRights))
		case n < 97:
			c.tryOldPassword()
		default:
			c.tryFormerDevice()
		}
		// Often a device asks for news right after a change, while Starling may still be passing it on.
		behind := slices.DeleteFunc(slices.Clone(c.devices), func(d *device) bool { return d.box == "" || d.lost || !d.behind })
		if len(behind) > 0 && c.oneIn(2) {
			c.noop(pick(c, behind...))
		}
	}
	for len(c.former) > 0 {
		c.tryFormerDevice()
	}
	for _, box := range append([]string{"INBOX", team}, c.server.folders()...) {
		c.compareAtServer(box)
	}
}

// loginOutside logs in to the server directly on both sides. It waits until the server knows the
// password.
func (c *comparison) loginOutside(name string, user func(side) string, password string) (p pair) {
	for s := range p {
		c.await("the server accepts the password", func() bool {
			p[s] = c.dial(name, side(s), outsideAddress, c.server.address)
			if p[s].do("LOGIN " + user(side(s)) + " " + password).ok() {
				return true
			}
			p[s].close()
			return false
		})
	}
	return p
}

// writerOf returns the clients that change a mailbox at the server.
func (c *comparison) writerOf(box string) pair {
	if box == team {
		return c.owner
	}
	return c.outside
}

func (c *comparison) deliver() {
	box := c.anyBox()
	c.both(c.writerOf(box), c.appendTo(text("%s", box)))
	c.changed(nil, box, nil)
}

// compareAtServer selects a mailbox of both accounts directly: commands through Starling must have
// had the same effects. It returns nil if the mailbox does not exist.
func (c *comparison) compareAtServer(box string) *device {
	d := &device{pair: c.writerOf(box), name: "at the server", box: box}
	if !c.both(d.pair, text("SELECT %s", box))[direct].ok() {
		return nil
	}
	c.compareViews(d, "")
	return d
}

// changeMessages changes flags or removes messages at the server.
func (c *comparison) changeMessages() {
	box := c.anyBox()
	d := c.compareAtServer(box)
	if d == nil {
		return
	}
	if uids := c.some(d.current); len(uids) > 0 {
		if c.oneIn(3) {
			c.both(d.pair, text(`UID STORE %s +FLAGS (\Deleted)`, join(uids)))
			c.both(d.pair, text("UID EXPUNGE %s", join(uids)))
		} else {
			c.both(d.pair, text("UID STORE %s %sFLAGS (%s)", join(uids), pick(c, "+", "-", ""), c.anyFlags()))
		}
		c.changed(nil, box, uids)
	}
	c.unselect(d.pair)
}

// setRights changes the user's rights on the mailbox team.
func (c *comparison) setRights(rights string) {
	if c.server.shared == "" {
		return
	}
	for s, cl := range c.owner {
		cl.must(fmt.Sprintf("SETACL %s %s %q", team, side(s).user(), rights))
	}
	c.rights = rights
	c.lose(team)
}

// changePassword changes the password, and with reassign also the holder of the name. With kick,
// the server then ends the user's connections. The devices become former ones.
func (c *comparison) changePassword(reassign, kick bool) {
	next := &password{text: fmt.Sprint("password", len(c.passwords)), person: c.password().person}
	c.revokeAppPassword()
	kick = kick || reassign && !c.server.keepsAccount
	c.note("new password; new person: %v; kick: %v", reassign, kick)
	if reassign {
		next.person++
		c.awaitNewUIDValidity()
	}
	c.outside.close()
	for _, s := range []side{direct, proxied} {
		if reassign {
			c.must(c.server.reassign(c, s.user(), next.text))
		} else {
			c.must(c.server.setPassword(s.user(), next.text))
		}
	}
	c.outside = c.loginOutside("outside", side.user, next.text)
	if kick {
		c.network.Cut()
		c.markKicked(c.passwords...)
	}
	c.passwords = append(c.passwords, next)
	for _, d := range c.devices {
		d.pair[direct].close()
	}
	c.former, c.devices = append(c.former, c.devices...), nil
	if reassign {
		c.setRights(c.rights) // Cyrus has removed them with the account
	}
	c.both(c.outside, c.appendTo(text("INBOX")))
}

// markKicked records that the server has ended the connections of passwords that are no longer valid.
func (c *comparison) markKicked(passwords ...*password) {
	for _, pw := range passwords {
		if !pw.kicked {
			pw.kicked, pw.lastMail = true, c.mails
		}
	}
}

var uidValidity = regexp.MustCompile(`UIDVALIDITY (\d+)`)

// awaitNewUIDValidity waits until a new account gets other UIDVALIDITY values than the old one had,
// as RFC 9051 §2.3.1.1 demands. Both servers begin at the current time, and count up from there.
func (c *comparison) awaitNewUIDValidity() {
	for _, cl := range c.outside {
		cl.must("CREATE Last")
		highest := number(strings.Join(cl.must("STATUS Last (UIDVALIDITY)").find(uidValidity), ""))
		c.await("the clock passes the last UIDVALIDITY", func() bool { return time.Now().Unix() > int64(highest) })
	}
}

// tryOldPassword logs in with an old or a wrong password.
func (c *comparison) tryOldPassword() {
	pw := pick(c, c.passwords[max(0, len(c.passwords)-3):]...)
	old := pw != c.password()
	if !old {
		pw = &password{text: "wrong"}
	}
	if !c.hasRoom() {
		return
	}
	d := c.newDevice(pw)
	replies := [2]reply{c.tryLogin(d, direct), c.tryLogin(d, proxied)}
	defer d.close()
	if old && c.trust > 0 && replies[proxied].ok() {
		c.checkFormer(d)
		return
	}
	c.sameOutcome(d.pair, "LOGIN", replies)
}

// tryFormerDevice checks and disconnects the oldest device whose password has changed.
func (c *comparison) tryFormerDevice() {
	if len(c.former) == 0 {
		return
	}
	d := c.former[0]
	c.former = c.former[1:]
	c.checkFormer(d)
}

// checkFormer lets a device with an old password read and write through Starling, and then
// disconnects it. Its direct connection would have ended with a kick. Without a kick it would still
// work, but only on the account of its own person. checkFormer makes no random choice: whether it
// runs depends on the time, if Starling trusts old passwords.
func (c *comparison) checkFormer(d *device) {
	cl := d.pair[proxied]
	defer cl.close()
	commands := []string{"NOOP", "UID FETCH 1:* (BODY.PEEK[])", "EXAMINE INBOX", "UID FETCH 1:* (ENVELOPE)"}
	if d.password.kicked || d.password.person != c.password().person { // later comparisons would find the message
		commands = append(commands, "APPEND INBOX {6+}\r\na: b\r\n")
	}
	if d.box == "" || d.box == team {
		commands = commands[2:]
	}
	for _, command := range commands {
		r := cl.do(command)
		if d.password.kicked && r.ok() && (strings.HasPrefix(command, "EXAMINE") || strings.HasPrefix(command, "APPEND")) {
			cl.fail("%.20q works with an old password, after the server has ended the user's connections", command)
		}
		for _, mail := range r.find(mailNumber) {
			if d.password.kicked && number(mail) > d.password.lastMail {
				cl.fail("an old password reads mail %s, which has arrived after the kick", mail)
			}
		}
		for _, mail := range r.find(recipient) {
			if number(mail) > d.password.person {
				cl.fail("person %d reads mail of person %s", d.password.person, mail)
			}
		}
	}
}

var (
	mailNumber = regexp.MustCompile(`mail (\d+) for person`)
	recipient  = regexp.MustCompile(`for person (\d+)`)
)
