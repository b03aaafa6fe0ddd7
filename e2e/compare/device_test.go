//go:build unix

package compare

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A pair has a client for each side.
type pair [2]*client

func (p pair) close() {
	for _, cl := range p {
		cl.close()
	}
}

// A device is a mail program of the user, connected once to each side.
type device struct {
	pair
	name      string
	addresses [2]string // by side
	password  *password
	qresync   bool

	box      string // the selected mailbox, or ""
	readOnly bool
	// current has the messages that no other connection has changed since the last comparison. The
	// device changes only these: for the others, servers may use the flags that the connection
	// knows, and may refuse the command.
	current []int
	behind  bool // another connection has changed the mailbox since the last comparison
	// lost says that the selected mailbox was deleted or renamed, or that its rights have changed.
	// Servers may then end the connection, at any time until it selects a mailbox again.
	lost bool
}

const team = "Team" // the mailbox that the owner shares

// anyBox returns a mailbox, which may not exist.
func (c *comparison) anyBox() string {
	boxes := append([]string{"INBOX", "INBOX", "INBOX"}, c.server.folders()...)
	if c.server.shared != "" {
		boxes = append(boxes, team, team)
	}
	return pick(c, boxes...)
}

// anyFlags returns the flags for a command.
func (c *comparison) anyFlags() string {
	flags := []string{`\Seen`, `\Seen`, `\Deleted`, `\Deleted`, `\Flagged`, `\Answered \Seen`}
	if !c.server.basic {
		flags = append(flags, `$Junk`, `\Draft Later`)
	}
	return pick(c, flags...)
}

// path returns the name of a mailbox as the user of a side writes it.
func (c *comparison) path(s side, box string) string {
	if box == team {
		return `"` + c.server.shared + s.owner() + "/" + team + `"`
	}
	return box
}

// same fails the test if the values of the two sides differ.
func (c *comparison) same(subject string, value func(side) any) {
	c.Helper()
	got := fmt.Sprint(value(proxied)) // first, so that Starling has no time to catch up
	if want := fmt.Sprint(value(direct)); got != want {
		c.Fatalf("%s:\ndirect:  %s\nproxied: %s", subject, want, got)
	}
}

// both runs a command on both sides, which must both accept or both refuse it. Starling's side comes
// last, so that the next step follows it without a pause.
func (c *comparison) both(p pair, command func(side) string) (replies [2]reply) {
	c.Helper()
	var sent string
	for s, cl := range p {
		sent = command(side(s))
		replies[s] = cl.do(sent)
	}
	c.sameOutcome(p, sent, replies)
	return replies
}

// sameOutcome fails the test unless both sides have accepted a command, or both have refused it.
func (c *comparison) sameOutcome(p pair, command string, replies [2]reply) {
	c.Helper()
	for s, cl := range p {
		if replies[s].tagged == "" {
			cl.fail("the connection has ended")
		}
	}
	if replies[direct].ok() != replies[proxied].ok() {
		c.Fatalf("%s, %.40q:\ndirect:  %s\nproxied: %s", p[direct].name, command, replies[direct].tagged, replies[proxied].tagged)
	}
}

// text returns a command that is the same on both sides.
func text(format string, args ...any) func(side) string {
	return func(side) string { return fmt.Sprintf(format, args...) }
}

// newDevice returns a device for a random node, without connections.
func (c *comparison) newDevice(pw *password) *device {
	n := c.rand.IntN(len(c.nodes))
	return &device{name: fmt.Sprintf("d%d@n%d", c.step, n+1), password: pw, qresync: c.oneIn(3) && c.server.qresync,
		addresses: [2]string{direct: c.server.address, proxied: c.nodes[n].IMAP}}
}

// tryLogin gives a device a new connection on one side, and returns the reply to its login.
func (c *comparison) tryLogin(d *device, s side) reply {
	if old := d.pair[s]; old != nil {
		old.close()
	}
	d.pair[s] = c.dial(d.name, s, deviceAddress, d.addresses[s])
	r := d.pair[s].do("LOGIN " + s.user() + " " + d.password.text)
	if r.ok() && d.qresync {
		d.pair[s].must("ENABLE QRESYNC")
	}
	return r
}

// login connects one side of a device. The server may need a moment to notice that a direct
// connection has ended. Starling gets no second chance: it must admit what the server admits.
func (c *comparison) login(d *device, s side) {
	if s == direct {
		c.await("the server admits the device", func() bool { return c.tryLogin(d, s).ok() })
		return
	}
	if r := c.tryLogin(d, s); !r.ok() {
		d.pair[s].fail("the login is refused, although the server admits the device: %q", r.tagged)
	}
}

// hasRoom reports whether the server's limit allows another device.
func (c *comparison) hasRoom() bool {
	return c.server.limit == 0 || len(c.devices)+len(c.former) < c.server.limit
}

// makeRoom disconnects devices until another one may connect.
func (c *comparison) makeRoom() {
	for !c.hasRoom() && len(c.former) > 0 {
		c.tryFormerDevice()
	}
	if !c.hasRoom() {
		c.logOut(c.devices[0])
	}
}

func (c *comparison) addDevice(pw *password) *device {
	c.makeRoom()
	d := c.newDevice(pw)
	c.login(d, direct)
	c.login(d, proxied)
	c.devices = append(c.devices, d)
	return d
}

func (c *comparison) logOut(d *device) {
	if c.oneIn(2) {
		c.both(d.pair, text("LOGOUT"))
	}
	d.close()
	c.devices = slices.DeleteFunc(c.devices, func(other *device) bool { return other == d })
}

// open selects or examines a mailbox.
func (c *comparison) open(d *device, box string) {
	c.openBy(d, pick(c, "SELECT", "SELECT", "SELECT", "EXAMINE"), box)
}

func (c *comparison) openBy(d *device, verb, box string) {
	var r reply
	c.same(fmt.Sprint(d.name, ", ", verb, " ", box), func(s side) any {
		command := verb + " " + c.path(s, box)
		r = d.pair[s].do(command)
		if r.tagged == "" && d.lost {
			c.login(d, s)
			r = d.pair[s].do(command)
		}
		switch {
		case r.tagged == "":
			d.pair[s].fail("the connection has ended")
		case !r.ok():
			return "refused"
		}
		return fmt.Sprint("read-only: ", strings.Contains(r.tagged, "[READ-ONLY]"))
	})
	d.box, d.lost, d.current = "", false, nil
	if r.ok() {
		d.box, d.readOnly = box, strings.Contains(r.tagged, "[READ-ONLY]")
		c.compareViews(d, "")
	}
}

// compareViews runs a command, unless it is empty, and then compares the messages and flags that
// the two sides know.
func (c *comparison) compareViews(d *device, command string) {
	var view []message
	c.same(fmt.Sprintf("%s, messages of %s", d.name, d.box), func(s side) any {
		if command != "" {
			d.pair[s].must(command)
		}
		view = d.pair[s].known()
		return view
	})
	d.current, d.behind = nil, false
	for _, m := range view {
		d.current = append(d.current, m.uid)
	}
}

func (c *comparison) noop(d *device) { c.compareViews(d, pick(c, "NOOP", "NOOP", "NOOP", "CHECK")) }

// some returns up to three of the UIDs, in their order.
func (c *comparison) some(uids []int) (list []int) {
	indexes := c.rand.Perm(len(uids))[:min(len(uids), 1+c.rand.IntN(3))]
	slices.Sort(indexes)
	for _, i := range indexes {
		list = append(list, uids[i])
	}
	return list
}

// changed records that a connection has changed messages of a mailbox, or added some. The writer is
// nil for a change at the server.
func (c *comparison) changed(writer *device, box string, uids []int) {
	for _, d := range c.devices {
		if d != writer && d.box == box {
			d.behind = true
			d.current = slices.DeleteFunc(d.current, func(uid int) bool { return slices.Contains(uids, uid) })
		}
	}
}

// onMessages runs a command for messages, by UID or by each side's sequence numbers.
func (c *comparison) onMessages(d *device, verb string, uids []int, arguments func(side) string) [2]reply {
	byUID := c.oneIn(2)
	return c.both(d.pair, func(s side) string {
		if byUID {
			return "UID " + verb + " " + join(uids) + " " + arguments(s)
		}
		d.pair[s].endIdle() // expunges in IDLE change the numbers
		return verb + " " + d.pair[s].numbers(uids) + " " + arguments(s)
	})
}

func (c *comparison) store(d *device, uids []int) {
	op, list, silent := pick(c, "+", "+", "-", ""), c.anyFlags(), pick(c, "", ".SILENT")
	if silent != "" {
		for _, cl := range d.pair {
			cl.endIdle()
			cl.assume(uids, op, list)
		}
	}
	c.onMessages(d, "STORE", uids, text("%sFLAGS%s (%s)", op, silent, list))
	c.changed(d, d.box, uids)
}

var subject = regexp.MustCompile(`(mail \d+ for person \d+)`)

// fetch reads messages, and so may set \Seen.
func (c *comparison) fetch(d *device, uids []int) {
	item := pick(c, "BODY[]", "BODY.PEEK[]", "ENVELOPE", "BODY.PEEK[HEADER.FIELDS (SUBJECT)]")
	r := c.onMessages(d, "FETCH", uids, text("(%s)", item))
	c.same(d.name+", content of the messages", func(s side) any { return slices.Sorted(slices.Values(r[s].find(subject))) })
	if item == "BODY[]" {
		c.changed(d, d.box, uids)
	}
}

var copyUID = regexp.MustCompile(`\[(?:COPYUID|APPENDUID) \d+ ([^\]]*)\]`)

// sameUIDs compares the UIDs that both sides report for new messages (RFC 4315).
func (c *comparison) sameUIDs(d *device, r [2]reply) {
	c.same(d.name+", UIDs of the new messages", func(s side) any {
		var uids []int
		for _, code := range (reply{untagged: append(r[s].untagged, r[s].tagged)}).find(copyUID) {
			for set := range strings.FieldsSeq(code) {
				uids = append(uids, expand(set)...)
			}
		}
		return uids
	})
}

func (c *comparison) transfer(d *device, uids []int) {
	verb, to := pick(c, "COPY", "MOVE"), c.anyBox()
	if c.refusesNewMail(d, to) {
		return
	}
	if d.readOnly || to == d.box || c.server.basic {
		verb = "COPY"
	}
	r := c.onMessages(d, verb, uids, func(s side) string { return c.path(s, to) })
	c.sameUIDs(d, r)
	c.changed(nil, to, nil)
	if verb == "MOVE" && r[direct].ok() {
		c.changed(nil, d.box, uids)
	}
}

// expunge removes the messages with \Deleted. Servers differ in whether this includes messages and
// flags that the client has not been told of, so the device catches up first.
func (c *comparison) expunge(d *device) {
	if d.behind {
		c.noop(d)
	}
	var deleted []int
	for _, m := range d.pair[direct].view {
		if strings.Contains(m.flags, `\deleted`) {
			deleted = append(deleted, m.uid)
		}
	}
	box, command := d.box, pick(c, "EXPUNGE", "UID EXPUNGE", "CLOSE")
	switch {
	case d.readOnly || command == "CLOSE":
		command, d.box = "CLOSE", ""
	case command == "UID EXPUNGE":
		command += " " + join(c.some(append([]int{1}, deleted...)))
	}
	c.both(d.pair, text("%s", command))
	c.changed(nil, box, deleted)
}

// appendTo returns an APPEND of a new message.
func (c *comparison) appendTo(path func(side) string) func(side) string {
	return c.appendWithFlags(path, pick(c, "", c.anyFlags()))
}

func (c *comparison) appendWithFlags(path func(side) string, flags string) func(side) string {
	c.mails++
	mail := fmt.Sprintf("From: grace@example.org\r\nSubject: mail %d for person %d\r\n\r\nHello\r\n", c.mails, c.password().person)
	return func(s side) string { return fmt.Sprintf("APPEND %s (%s) {%d+}\r\n%s", path(s), flags, len(mail), mail) }
}

// refusesNewMail reports whether only the direct side would refuse to add messages: Courier does so
// for a mailbox that is open by EXAMINE.
func (c *comparison) refusesNewMail(d *device, box string) bool {
	return c.server.basic && d.readOnly && box == d.box
}

func (c *comparison) append(d *device) {
	box := c.anyBox()
	if c.refusesNewMail(d, box) {
		return
	}
	c.sameUIDs(d, c.both(d.pair, c.appendTo(func(s side) string { return c.path(s, box) })))
	c.changed(nil, box, nil)
}

var searchResult = regexp.MustCompile(`^\* SEARCH (.*)`)

func (c *comparison) search(d *device) {
	c.noop(d)
	key := pick(c, "UNSEEN", "DELETED", "KEYWORD $Junk", "NOT FLAGGED FROM grace", fmt.Sprintf(`SUBJECT "mail %d"`, 1+c.rand.IntN(9)))
	r := c.both(d.pair, text("%sSEARCH %s", pick(c, "", "UID "), key))
	c.same(d.name+", SEARCH "+key, func(s side) any { return r[s].find(searchResult) })
}

var statusItem = regexp.MustCompile(`[( ]((?:MESSAGES|UNSEEN|UIDNEXT) \d+)\b`)

func (c *comparison) status(d *device) {
	box := c.anyBox()
	if box == d.box { // servers may answer with the state that they have reported (RFC 9051 §6.3.11)
		return
	}
	if box == team && !strings.Contains(c.rights, "r") { // some connections of Dovecot still answer
		return
	}
	r := c.both(d.pair, func(s side) string { return "STATUS " + c.path(s, box) + " (MESSAGES UNSEEN UIDNEXT)" })
	c.same(d.name+", STATUS "+box, func(s side) any { return slices.Sorted(slices.Values(r[s].find(statusItem))) })
}

var listedName = regexp.MustCompile(`^\* LIST \(.*\) "[/.]" "?(?:INBOX[/.])?(INBOX|Work|Sent|Trash)"?$`)

func (c *comparison) list(d *device) {
	r := c.both(d.pair, text(`LIST "" *`))
	c.same(d.name+", LIST", func(s side) any { return slices.Sorted(slices.Values(r[s].find(listedName))) })
}

// changeFolder creates, deletes or renames a folder. The writer is a device's pair or outside.
func (c *comparison) changeFolder(writer pair) {
	name := pick(c, c.server.folders()...)
	command := pick(c, "CREATE", "CREATE", "CREATE", "DELETE", "RENAME") + " " + name
	if strings.HasPrefix(command, "CREATE") {
		c.both(writer, text("%s", command))
		return
	}
	if strings.HasPrefix(command, "RENAME") {
		command += " " + pick(c, c.server.folders()...)
		if c.server.basic { // Courier may end the connection if the mailbox does not exist
			c.both(writer, text("CREATE %s", name))
		}
	}
	for _, d := range c.devices {
		if d.pair == writer && d.box == name { // otherwise servers may end the connection without an answer
			c.open(d, "INBOX")
		}
	}
	if c.both(writer, text("%s", command))[direct].ok() {
		c.lose(name)
	}
}

// lose marks the devices that have selected a mailbox.
func (c *comparison) lose(box string) {
	for _, d := range c.devices {
		if d.box == box {
			d.lost, d.pair[direct].careless = true, true // Cyrus then reports wrong expunges
		}
	}
}

// unselect leaves the selected mailbox without expunging.
func (c *comparison) unselect(p pair) {
	if !c.server.basic {
		c.both(p, text("UNSELECT"))
		return
	}
	c.both(p, text("EXAMINE INBOX"))
	c.both(p, text("CLOSE"))
}

// idle begins IDLE. Starling offers it for every server.
func (c *comparison) idle(d *device) {
	if !c.server.basic {
		d.pair[direct].must("IDLE")
	}
	d.pair[proxied].must("IDLE")
}

// act lets a device send a random command.
func (c *comparison) act(d *device) {
	if d.lost || d.box == "" && !c.oneIn(3) {
		c.open(d, c.anyBox())
		return
	}
	uids := c.some(d.current)
	switch n := c.rand.IntN(100); {
	case n < 14:
		c.append(d)
	case n < 19:
		c.status(d)
	case n < 21:
		c.list(d)
	case n < 25:
		c.changeFolder(d.pair)
	case n < 27:
		c.logOut(d)
	case n < 37 || d.box == "":
		c.open(d, c.anyBox())
	case n < 39:
		c.unselect(d.pair)
		d.box = ""
	case n < 43:
		c.idle(d)
	case n < 47:
		c.search(d)
	case n < 55:
		c.expunge(d)
	case n < 62 || len(uids) == 0:
		c.noop(d)
	case n < 72:
		c.transfer(d, uids)
	case n < 80 || d.readOnly:
		c.fetch(d, uids)
	default:
		c.store(d, uids)
	}
}
