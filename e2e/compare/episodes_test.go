//go:build unix

package compare

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// episodes returns the conditions that interrupt the random commands, in their order.
func (c *comparison) episodes() []func() {
	return []func(){
		c.checkNotifications,
		c.runConcurrently,
		func() { c.addAppPassword(true) },
		c.checkNotifications,
		c.restartServer,
		c.runConcurrently,
		func() { c.addAppPassword(false) },
		c.checkNotifications,
		c.revokeAppPassword,
		c.runSlowly,
		c.runConcurrently,
	}
}

// selectEverywhere connects as many devices as the server admits. Each selects a mailbox, if possible
// another one, and knows its current state.
func (c *comparison) selectEverywhere() {
	for len(c.former) > 0 {
		c.tryFormerDevice()
	}
	for len(c.devices) < maxDevices && c.hasRoom() {
		c.addDevice(c.anyPassword())
	}
	boxes := append([]string{"INBOX"}, c.server.folders()...)
	for i, d := range c.devices {
		if d.box != "" && !d.lost && c.oneIn(2) {
			c.noop(d)
			continue
		}
		box := boxes[i%len(boxes)]
		if box != "INBOX" {
			c.both(c.outside, text("CREATE %s", box))
		}
		c.openBy(d, "SELECT", box)
	}
}

// checkNotifications lets all devices wait in IDLE, and delivers a message to each of their
// mailboxes. Every device must hear of it within notificationBound.
func (c *comparison) checkNotifications() {
	c.selectEverywhere()
	c.deliverToIdlers()
}

func (c *comparison) deliverToIdlers() {
	var boxes []string
	expected := map[*device]int{}
	for _, d := range c.devices {
		expected[d] = len(d.pair[proxied].view) + 1
		c.idle(d)
		if !slices.Contains(boxes, d.box) {
			boxes = append(boxes, d.box)
		}
	}
	for _, box := range boxes {
		// With Maildir, Dovecot 2.3 may not report a message with flags that arrives as IDLE begins.
		c.both(c.writerOf(box), c.appendWithFlags(text("%s", box), ""))
	}
	deadline := time.Now().Add(notificationBound)
	for _, d := range c.devices {
		d.pair[proxied].awaitMessages(expected[d], deadline)
	}
	for _, d := range c.devices {
		c.noop(d)
	}
}

// runConcurrently lets all devices send a command at the same time, several times. The order does not
// matter: no two commands name the same message, or append to the same mailbox.
func (c *comparison) runConcurrently() {
	const rounds = 4
	c.selectEverywhere()
	for range rounds {
		commands := c.independentCommands()
		replies := make([][2]reply, len(c.devices))
		for _, s := range []side{direct, proxied} {
			for i, d := range c.devices {
				d.pair[s].send(commands[i](s))
			}
			for i, d := range c.devices {
				replies[i][s] = d.pair[s].receive(commands[i](s))
			}
		}
		for i, d := range c.devices {
			c.sameOutcome(d.pair, commands[i](direct), replies[i])
			c.sameUIDs(d, replies[i])
			c.same(d.name+", content of the messages", func(s side) any { return replies[i][s].find(subject) })
		}
		for _, d := range c.devices {
			c.noop(d)
		}
	}
}

// independentCommands returns one command for each device.
func (c *comparison) independentCommands() (commands []func(side) string) {
	type target struct {
		box string
		uid int // 0: a new message
	}
	taken := map[target]bool{}
	for _, d := range c.devices {
		to := target{d.box, pick(c, append([]int{0}, d.current...)...)}
		var command func(side) string
		switch {
		case taken[to], to.uid == 0 && c.refusesNewMail(d, d.box):
			command = text("NOOP")
		case to.uid == 0:
			command = c.appendTo(func(s side) string { return c.path(s, d.box) })
		case d.readOnly || c.oneIn(4):
			command = text("UID FETCH %d (BODY.PEEK[])", to.uid)
		case c.oneIn(3):
			command = text("UID EXPUNGE %d", to.uid)
		default:
			command = text("UID STORE %d %sFLAGS (%s)", to.uid, pick(c, "+", "-"), c.anyFlags())
		}
		taken[to] = true
		commands = append(commands, command)
	}
	return commands
}

// runSlowly delays the server's answers to the nodes by up to a second. Meanwhile a device saves a
// draft and removes it again, each step as soon as the one before has got its OK.
func (c *comparison) runSlowly() {
	d := c.addDevice(c.password())
	c.openBy(d, "SELECT", "INBOX")
	roundTrip := pick(c, 600*time.Millisecond, time.Second)
	c.note("answers take %v", roundTrip)
	c.network.SetDelay(roundTrip / 2)
	defer c.network.SetDelay(0)

	appended := c.both(d.pair, c.appendTo(text("INBOX")))
	c.sameUIDs(d, appended)
	uid := copyUID.FindStringSubmatch(appended[direct].tagged)[1]
	if c.server.basic { // Courier reports the message only now
		d.pair[direct].must("NOOP")
	}
	c.both(d.pair, text(`UID STORE %s +FLAGS (\Deleted)`, uid))
	c.compareViews(d, "")
	c.both(d.pair, text("UID EXPUNGE %s", uid))
	c.compareViews(d, "")
	c.changed(d, "INBOX", nil)
	c.compareAtServer("INBOX")
	c.unselect(c.outside)
}

// restartServer kills and starts the server. Direct devices connect again. The others keep their
// connections to Starling, and all must be notified as before.
func (c *comparison) restartServer() {
	c.selectEverywhere()
	c.note("the server restarts")
	c.must(c.server.restart(c))
	c.markKicked(c.passwords[:len(c.passwords)-1]...)
	c.outside = c.loginOutside("outside", side.user, c.password().text)
	c.owner = c.loginOutside("owner", side.owner, firstPassword)
	for _, d := range c.devices {
		c.login(d, direct)
		verb := "SELECT "
		if d.readOnly {
			verb = "EXAMINE "
		}
		d.pair[direct].must(verb + c.path(direct, d.box))
		d.pair[direct].known()
		c.await("Starling reaches the server again", func() bool {
			r := d.pair[proxied].do("NOOP")
			if r.tagged == "" {
				d.pair[proxied].fail("the connection has ended")
			}
			return r.ok()
		})
	}
	c.deliverToIdlers()
}

// awaitDown waits until the last process of a killed server has closed its port.
func (c *comparison) awaitDown() {
	c.await("the server is down", func() bool {
		conn, err := net.Dial("tcp", c.server.address)
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
}

// readers is the ACL group of restricted passwords.
const readers = "readers"

// anyPassword returns a valid password.
func (c *comparison) anyPassword() *password {
	if c.app != nil && c.oneIn(3) {
		return c.app
	}
	return c.password()
}

// addAppPassword gives the user a second password, and connects a device with each of the two. A
// restricted password may only read INBOX, also while the other device writes there.
func (c *comparison) addAppPassword(restricted bool) {
	if c.server.setAppPassword == nil {
		return
	}
	c.revokeAppPassword()
	c.app = &password{text: fmt.Sprint("app", c.step, "password"), person: c.password().person}
	c.note("new app password; restricted: %v", restricted)
	group := ""
	if restricted {
		group = readers
		c.both(c.outside, text("SETACL INBOX !$%s lr", readers))
	}
	for _, s := range []side{direct, proxied} {
		c.must(c.server.setAppPassword(s.user(), c.app.text, group))
	}
	c.loginOutside("app", side.user, c.app.text).close()

	main, app := c.addDevice(c.password()), c.addDevice(c.app)
	for _, d := range []*device{main, app} {
		c.openBy(d, "SELECT", "INBOX")
		c.both(d.pair, c.appendTo(text("INBOX")))
		c.changed(nil, "INBOX", nil)
	}
	if restricted {
		for _, cl := range app.pair { // servers may ignore these commands instead of refusing them
			cl.do(`UID STORE 1:* +FLAGS (\Deleted)`)
			cl.do("EXPUNGE")
		}
		c.compareAtServer("INBOX")
		c.unselect(c.outside)
	}
}

// revokeAppPassword removes the second password, and the server ends the connections that have logged
// in with it. Its devices must get no later mail, while the others work on.
func (c *comparison) revokeAppPassword() {
	app := c.app
	if app == nil {
		return
	}
	c.app = nil
	c.note("the app password is revoked")
	for _, s := range []side{direct, proxied} {
		c.must(c.server.setAppPassword(s.user(), "", ""))
	}
	c.await("the server refuses the password", func() bool {
		cl := c.dial("app", proxied, outsideAddress, c.server.address)
		defer cl.close()
		return !cl.do("LOGIN " + proxied.user() + " " + app.text).ok()
	})
	c.network.CutIf(func(head []byte) bool { return hasPassword(head, app.text) })
	c.markKicked(app)
	c.both(c.outside, c.appendTo(text("INBOX")))
	c.changed(nil, "INBOX", nil)
	for _, d := range c.devices {
		if d.password == app {
			d.pair[direct].close()
			c.checkFormer(d)
		}
	}
	c.devices = slices.DeleteFunc(c.devices, func(d *device) bool { return d.password == app })
}

// hasPassword reports whether commands contain a password, as text or in base64.
func hasPassword(commands []byte, password string) bool {
	for word := range strings.FieldsSeq(string(commands)) {
		decoded, _ := base64.StdEncoding.DecodeString(word)
		if strings.Contains(word, password) || bytes.Contains(decoded, []byte(password)) {
			return true
		}
	}
	return false
}
