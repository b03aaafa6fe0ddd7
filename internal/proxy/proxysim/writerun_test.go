package proxysim

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A writeRun plays a writeScenario.
type writeRun struct {
	*run
	admin       *client                    // it bypasses the gates
	selected    map[int]*selection         // by client
	credentials map[int]mailbox.Credential // by client
	serial      int                        // makes subjects, keywords and names unique
	results     []string
	promised    []promise
	// justUnread is set if the step's interference has removed \Seen. If a download restores the flag
	// before a node has noticed that, there is no change to publish.
	justUnread bool
}

// A selection is the mailbox that a client has selected.
type selection struct {
	name   string
	secret string     // of the client
	id     mailbox.ID // in events
	uids   []int      // of the messages that the client got at SELECT
}

// largeUID is the message that each mailbox begins with. No write removes it.
const largeUID = 1

// firstMessages is the number of messages in each mailbox before the first write.
const firstMessages = 2

// newWriteRun is newRun for writes.
func newWriteRun(t *testing.T, s *writeScenario, proxied bool) *writeRun {
	base := s.scenario
	base.clients = slices.Clone(s.clients)
	for _, name := range mailboxes { // so that newRun fills them
		base.clients = append(base.clients, profile{secret: phone, mailbox: name})
	}
	for i := range s.clients {
		base.clients[i].mailbox = mailbox.Inbox
	}
	r := &writeRun{run: newRun(t, &base, proxied), selected: map[int]*selection{}, credentials: map[int]mailbox.Credential{}}
	r.admin = r.writers[phone.account()]
	for _, name := range mailboxes {
		r.admin.run(r.newMessage(name, smallSize))
	}
	return r
}

// playWrites runs a scenario in a synctest bubble. It returns the answers to all writes, and then the
// state of the backend.
func playWrites(t *testing.T, s *writeScenario, proxied bool) []string {
	r := newWriteRun(t, s, proxied)
	for _, st := range s.writes {
		r.write(st)
		elapse(st.pause)
	}
	for _, index := range r.onlineClients() {
		r.hangUp(index)
	}
	elapse(time.Minute) // until all events are published
	state := r.state()
	if proxied && !s.noWebhooks {
		r.checkPromises(t)
	}
	r.admin.HangUp()
	return append(r.results, state...)
}

func (r *writeRun) unique(prefix string) string {
	r.serial++
	return fmt.Sprint(prefix, r.serial, "x")
}

// newMessage returns an APPEND.
func (r *writeRun) newMessage(name string, size int) string {
	text := fmt.Sprintf("Subject: %s\r\n\r\n%s\r\n", r.unique("mail"), strings.Repeat("x", size))
	return fmt.Sprintf("APPEND %s {%d+}\r\n%s", name, len(text), text)
}

// uidsOf returns the messages of a mailbox at the backend. The administrator has it selected afterwards.
func (r *writeRun) uidsOf(name string) (uids []int) {
	r.admin.run("SELECT " + name)
	for field := range strings.FieldsSeq(r.admin.run("UID SEARCH ALL")) {
		if uid, err := strconv.Atoi(strings.TrimSuffix(field, ";")); err == nil {
			uids = append(uids, uid)
		}
	}
	return uids
}

// command runs a client's command, and records its status.
func (r *writeRun) command(index int, command string) {
	status := lastStatus(r.online[index].run(command))
	command, _, _ = strings.Cut(command, "\r\n")
	r.results = append(r.results, fmt.Sprintf("client %d: %s: %s", index, command, status))
}

func (r *writeRun) write(st writeStep) {
	if *trace && r.cluster != nil {
		fmt.Printf("%s step: %+v\n", time.Now().Format("04:05.000"), st)
	}
	p := r.clients[st.client]
	if r.online[st.client] == nil {
		r.online[st.client] = r.dial(p.node)
		r.command(st.client, "LOGIN "+p.secret.user+" "+p.secret.text)
		if r.cluster != nil {
			r.credentials[st.client] = r.cluster.nodes[p.node].latestCredential()
		}
	}
	needsMailbox := slices.Contains(selectedWrites, st.kind)
	switch {
	case st.selects != "":
		r.selectMailbox(st.client, st.selects)
	case needsMailbox && r.selected[st.client] == nil:
		r.selectMailbox(st.client, mailboxes[st.choice%len(mailboxes)])
	}

	if needsMailbox {
		r.writeInMailbox(st, r.selected[st.client])
	} else {
		r.writeBesideMailbox(st)
	}
	r.depart(st)
}

func (r *writeRun) selectMailbox(index int, name string) {
	r.command(index, "SELECT "+name)
	s := &selection{name: name, secret: r.clients[index].secret.text, uids: r.uidsOf(name)}
	if r.cluster != nil {
		s.id = r.cluster.nodes[r.clients[index].node].mailboxID(r.credentials[index], phone.user, name)
	}
	r.selected[index] = s
}

// writeInMailbox runs a write on one of the messages that the client knows.
func (r *writeRun) writeInMailbox(st writeStep, in *selection) {
	present := r.uidsOf(in.name)
	known := slices.DeleteFunc(slices.Clone(in.uids), func(uid int) bool { return !slices.Contains(present, uid) })
	uid := known[st.choice%len(known)]
	if uid == largeUID && st.kind != download {
		uid = known[len(known)-1]
	}
	if uid == largeUID && st.kind != download {
		st.kind = storeFlag
	}
	r.interfere(st, in, uid)

	switch st.kind {
	case storeFlag:
		keyword := r.unique("Flag")
		r.command(st.client, fmt.Sprintf("UID STORE %d +FLAGS.SILENT (%s)", uid, keyword))
		r.promise(in, change{kind: flagged, uid: uid, keyword: keyword})
	case download:
		r.download(st, in, uid)
	case copyMail, moveMail:
		r.command(st.client, fmt.Sprintf("UID %s %d %s", st.kind, uid, st.target))
		r.promiseNewMessage(in, st.target)
		if st.kind == moveMail {
			r.promise(in, change{kind: expunged, uid: uid})
		}
	case expungeMail, closeMailbox:
		r.command(st.client, fmt.Sprintf(`UID STORE %d +FLAGS.SILENT (\Deleted)`, uid))
		r.command(st.client, string(st.kind))
		r.promise(in, change{kind: expunged, uid: uid})
	}
	if st.kind == closeMailbox {
		delete(r.selected, st.client)
	}
}

// interfere changes a mailbox so shortly before a write that the nodes may not know it.
func (r *writeRun) interfere(st writeStep, in *selection, uid int) {
	r.justUnread = false
	switch st.interference {
	case newMail:
		r.admin.run(r.newMessage(in.name, smallSize))
	case markRead:
		r.admin.run(fmt.Sprintf(`UID STORE %d +FLAGS.SILENT (\Seen)`, uid))
	case markUnread:
		r.justUnread = r.isRead(uid)
		r.markUnread(in, uid)
	}
}

// isRead reports whether a message in the administrator's mailbox has \Seen.
func (r *writeRun) isRead(uid int) bool {
	return strings.Contains(r.admin.run(fmt.Sprint("UID SEARCH SEEN UID ", uid)), strconv.Itoa(uid))
}

// markUnread removes \Seen in the administrator's mailbox. An event may then never show the flag.
func (r *writeRun) markUnread(in *selection, uid int) {
	r.admin.run(fmt.Sprintf(`UID STORE %d -FLAGS.SILENT (\Seen)`, uid))
	r.promised = slices.DeleteFunc(r.promised, func(p promise) bool {
		return p.place.mailbox == in.name && p.uid == uid && p.keyword == `\Seen`
	})
}

// download reads a message without PEEK. If it is the large one and is read already, another device marks
// it as unread in the middle of the download.
func (r *writeRun) download(st writeStep, in *selection, uid int) {
	wasRead := r.isRead(uid)
	command := fmt.Sprintf("UID FETCH %d BODY[]", uid)
	if uid != largeUID || !wasRead {
		r.command(st.client, command)
		if !wasRead && !r.justUnread {
			r.promise(in, change{kind: flagged, uid: uid, keyword: `\Seen`})
		}
		return
	}
	c := r.online[st.client]
	c.run("NOOP") // news for a stuck client would delay the command itself
	c.SetStuck(true)
	request := c.send(command)
	elapse(2 * time.Second)
	r.markUnread(in, uid)
	elapse(time.Second)
	c.SetStuck(false)
	r.results = append(r.results, "slow download: "+lastStatus(c.answer(request)))
}

// writeBesideMailbox runs a write that needs no selected mailbox.
func (r *writeRun) writeBesideMailbox(st writeStep) {
	name := r.unique("Folder")
	command := fmt.Sprint(st.kind, " ", name)
	switch st.kind {
	case appendMail:
		r.command(st.client, r.newMessage(st.target, smallSize)) // the next one is part of a series
		r.promiseNewMessage(r.selected[st.client], st.target)
		command = r.newMessage(st.target, smallSize)
	case renameMailbox:
		r.admin.run("CREATE " + name)
		command += " " + r.unique("Renamed")
	case deleteMailbox, subscribe:
		r.admin.run("CREATE " + name)
	}

	replaced := r.replaceable(st)
	if replaced != "" {
		r.backend.locked(func() {
			r.backend.beforeCommand[string(st.kind)] = func() { r.replace(replaced) }
		})
	}
	r.command(st.client, command)
	if st.kind == appendMail {
		r.promiseNewMessage(r.selected[st.client], st.target)
	}
	for _, index := range r.onlineClients() {
		if in := r.selected[index]; in != nil && in.name == replaced {
			r.hangUp(index)
		}
	}
}

// replaceable returns the mailbox that a step replaces, or "". It is one that only other clients have
// selected.
func (r *writeRun) replaceable(st writeStep) string {
	own := r.selected[st.client]
	var names []string
	for _, index := range slices.Sorted(maps.Keys(r.selected)) {
		name := r.selected[index].name
		if name != mailbox.Inbox && (own == nil || own.name != name) {
			names = append(names, name)
		}
	}
	if st.interference != replaceMailbox || len(names) == 0 {
		return ""
	}
	return names[st.choice%len(names)]
}

func (r *writeRun) replace(name string) {
	r.admin.run("RENAME " + name + " " + r.unique("Old"))
	r.admin.run("CREATE " + name)
	r.admin.run(r.newMessage(name, largeSize))
	r.admin.run(r.newMessage(name, smallSize))
	r.promised = slices.DeleteFunc(r.promised, func(p promise) bool { return p.place.mailbox == name })
}

func (r *writeRun) depart(st writeStep) {
	switch st.departure {
	case logsOut:
		r.command(st.client, "LOGOUT")
		r.hangUp(st.client)
	case hangsUp:
		r.hangUp(st.client)
	case unselects:
		if r.selected[st.client] != nil {
			r.command(st.client, "UNSELECT")
			delete(r.selected, st.client)
		}
	case renames:
		r.command(st.client, "RENAME "+st.selects+" Away")
		r.hangUp(st.client)
		r.admin.run("RENAME Away " + st.selects) // for the next step
	case stopsItself:
		r.restartNode(r.clients[st.client].node)
	}
}

func (r *writeRun) hangUp(index int) {
	r.online[index].HangUp()
	delete(r.online, index)
	delete(r.selected, index)
}

func (r *writeRun) restartNode(node int) {
	if r.cluster != nil {
		r.cluster.leave(node)
		r.cluster.join(node)
	}
	for _, index := range r.onlineClients() {
		if r.clients[index].node == node {
			r.hangUp(index)
		}
	}
	elapse(2 * time.Second) // until the nodes know each other
}

// state describes all mailboxes and messages at the backend.
func (r *writeRun) state() (lines []string) {
	for _, command := range []string{`LSUB "" *`, `LIST "" *`} {
		request := r.admin.send(command)
		for _, l := range r.admin.await(request.position, hasPrefix(request.tag)) {
			if strings.HasPrefix(l.text, "* L") {
				lines = append(lines, l.text[:len("* LIST")]+l.text[strings.LastIndex(l.text, " "):])
			}
		}
	}
	for _, line := range slices.Clone(lines) {
		if name, isListed := strings.CutPrefix(line, "* LIST "); isListed {
			r.admin.run("EXAMINE " + name)
			lines = append(lines, name+": "+r.admin.run("UID FETCH 1:* (FLAGS BODY.PEEK[HEADER])"))
		}
	}
	return lines
}
