package imapserver_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/mailbox"
)

// TestContexts makes random changes on two nodes. A client of one of them applies only ADDTO and
// REMOVEFROM to the results of its searches (RFC 5267 §4.3). They always remain equal to the
// results of new searches, although events between the nodes are lost.
func TestContexts(t *testing.T) {
	for seed := range historySeeds() {
		synctest.Test(t, func(t *testing.T) { searchRandomChanges(t, seed) })
	}
}

// historySeeds returns the number of random histories in a test.
func historySeeds() uint64 {
	if testing.Short() {
		return 2
	}
	return 10
}

func searchRandomChanges(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	other, store, far, alice := lossyNodes(t, rnd)
	inbox, err := store.Lookup(t.Context(), alice.Account, mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	for range 8 {
		changeMessages(t, other, inbox.ID, rnd, 0)
	}
	c := &searchingClient{t: t, conn: serveNode(t, store, far, imapserver.DefaultSettings()).Connect()}
	c.picture.Complain = func(line, why string) { c.fail("%s: %s", line, why) }
	c.picture.Removing = true
	c.do("LOGIN alice secret")
	if c.picture.QResync = rnd.IntN(4) == 0; c.picture.QResync {
		c.do("ENABLE QRESYNC")
	}
	c.picture.Select()
	c.do("SELECT INBOX")
	listen := []string{"IDLE", "NOOP", "NOTIFY SET (selected (MessageNew MessageExpunge FlagChange))",
		"NOTIFY SET (selected-delayed (MessageNew MessageExpunge))"}[rnd.IntN(4)]
	for range 4 {
		c.search(rnd)
	}
	for range 40 {
		c.do(listen)
		for range 1 + rnd.IntN(4) {
			c.trace = append(c.trace, changeMessages(t, other, inbox.ID, rnd, rnd.IntN(4)))
			if rnd.IntN(2) == 0 {
				settle()
				c.hear()
			}
		}
		if listen == "IDLE" {
			c.send("DONE")
		}
		switch rnd.IntN(6) {
		case 0:
			c.do(fmt.Sprintf(`UID STORE %d:%d FLAGS.SILENT (\Flagged)`, 1+rnd.IntN(20), 1+rnd.IntN(20)))
		case 1:
			c.do(`STORE 1 +FLAGS (\Deleted)`)
			c.do("EXPUNGE")
		case 2:
			c.do("APPEND INBOX {15+}\r\nSubject: a\r\n\r\nx")
		case 3:
			c.do("NOOP") // the client gets the last changes of the search
			cancelled := c.searches[0]
			c.searches = c.searches[1:]
			c.do("CANCELUPDATE " + cancelled.tag)
			c.search(rnd)
		case 4:
			c.do("FETCH 1 FLAGS")
		}
		settle()
		c.do("NOOP")
		c.compare()
	}
}

// changeMessages changes a mailbox: kind 0 adds a message, 1 expunges one, others change flags.
func changeMessages(t *testing.T, store mailstore.Store, box mailbox.ID, rnd *rand.Rand, kind int) string {
	ctx, uid := t.Context(), imap.UID(1+rnd.IntN(25))
	flags := mailbox.Flags{System: mailbox.SystemFlags(rnd.IntN(32))}
	uids := imap.UIDSet{{Start: uid, Stop: uid + imap.UID(rnd.IntN(4))}}
	if kind > 1 {
		_, err := store.UpdateFlags(ctx, box, uids, mailstore.FlagUpdate{Op: imap.StoreFlagsSet, Flags: flags})
		return fmt.Sprint("flags ", uids, " ", flags, " ", err)
	}
	if kind == 1 {
		if _, err := store.UpdateFlags(ctx, box, uids, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Deleted}}); err != nil {
			t.Fatal(err)
		}
		_, err := store.Expunge(ctx, box, uids)
		return fmt.Sprint("expunge ", uids, " ", err)
	}
	text := fmt.Sprintf("Subject: %c\r\nDate: %d Jan 2020 10:00:00 +0000\r\n\r\n%s%s\r\n",
		'a'+rnd.IntN(4), 1+rnd.IntN(5), []string{"odd", "even"}[rnd.IntN(2)], strings.Repeat(".", rnd.IntN(4)))
	draft, err := store.Receive(ctx, strings.NewReader(text), 1000)
	if err != nil {
		t.Fatal(err)
	}
	defer draft.Discard()
	_, err = store.Append(ctx, box, []mailstore.Incoming{{Draft: draft, Flags: flags}})
	return fmt.Sprint("append ", err)
}

// A searchingClient keeps the results of its searches up to date by ADDTO and REMOVEFROM alone.
type searchingClient struct {
	t        *testing.T
	conn     *imaptest.Conn
	picture  imaptest.Picture
	searches []*keptSearch
	serial   int
	answer   []uint32 // the result of the latest search
	trace    []string
}

// A keptSearch is a search whose changes the client is told.
type keptSearch struct {
	tag    string
	byUID  bool
	form   string // the command, with %s for the return options
	result []uint32
}

func (c *searchingClient) fail(format string, args ...any) {
	c.t.Helper()
	c.t.Fatalf("%s\nafter:\n%s", fmt.Sprintf(format, args...), strings.Join(c.trace[max(0, len(c.trace)-80):], "\n"))
}

func (c *searchingClient) send(line string) {
	c.trace = append(c.trace, line)
	c.conn.Send(line + "\r\n")
	settle()
	c.hear()
}

func (c *searchingClient) do(command string) { c.send(". " + command) }

// search begins a random search.
func (c *searchingClient) search(rnd *rand.Rand) {
	keys := []string{"ALL", "UNSEEN", "FLAGGED SUBJECT b", "OR FLAGGED BODY odd", "NOT (DELETED BODY even)", "MODSEQ 12",
		"UID 5:*", "UID 1000:*", "NOT UID *", "SMALLER 60 DRAFT", "BODY odd", "NEW", "UNANSWERED SINCE 1-Jan-2000 OR SUBJECT a BODY even"}
	orders := []string{"SUBJECT", "REVERSE ARRIVAL", "SIZE REVERSE SUBJECT", "REVERSE DATE"}
	c.serial++
	s := &keptSearch{tag: "s" + strconv.Itoa(c.serial), byUID: c.picture.QResync || rnd.IntN(2) == 0}
	if s.byUID {
		s.form = "UID "
	}
	key := keys[rnd.IntN(len(keys))]
	if rnd.IntN(2) == 0 {
		s.form += "SEARCH RETURN (%s) " + key
	} else {
		s.form += "SORT RETURN (%s) (" + orders[rnd.IntN(len(orders))] + ") UTF-8 " + key
	}
	c.answer = nil
	c.send(s.tag + " " + fmt.Sprintf(s.form, "UPDATE ALL"))
	s.result = c.answer
	c.searches = append(c.searches, s)
}

// compare repeats all searches.
func (c *searchingClient) compare() {
	c.t.Helper()
	for _, s := range c.searches {
		c.answer = nil
		c.do(fmt.Sprintf(s.form, "ALL"))
		if !slices.Equal(c.answer, s.result) {
			c.fail("%s %s: the client has %d, a new search finds %d", s.tag, s.form, s.result, c.answer)
		}
	}
}

var (
	esearchLine = regexp.MustCompile(`^\* ESEARCH \(TAG "([^"]+)"\)(?: UID)?(.*)$`)
	changeItem  = regexp.MustCompile(`(REMOVEFROM|ADDTO) \(([^)]+)\)`)
	allItem     = regexp.MustCompile(` ALL (\S+)`)
	expungeLine = regexp.MustCompile(`^\* (\d+) EXPUNGE$`)
)

// hear applies everything that the server has sent.
func (c *searchingClient) hear() {
	c.t.Helper()
	for line := range strings.SplitSeq(strings.TrimSuffix(c.conn.Received(), "\r\n"), "\r\n") {
		c.trace = append(c.trace, "\t"+line)
		if m := esearchLine.FindStringSubmatch(line); m != nil {
			c.hearSearch(m[1], m[2])
			continue
		}
		if m := expungeLine.FindStringSubmatch(line); m != nil {
			gone, _ := strconv.Atoi(m[1])
			c.renumber(uint32(gone))
		}
		if strings.Contains(line, " NO ") || strings.Contains(line, " BAD ") {
			if !strings.Contains(line, "EXPUNGEISSUED") && !strings.Contains(line, "no message has this number") {
				c.fail("%s", line)
			}
		}
		c.picture.Hear(line)
	}
}

// renumber applies an EXPUNGE to the results that have sequence numbers.
func (c *searchingClient) renumber(gone uint32) {
	for _, s := range c.searches {
		for i, n := range s.result {
			if !s.byUID && n == gone {
				c.fail("%s still has message %d, which is expunged", s.tag, n)
			}
			if !s.byUID && n > gone {
				s.result[i]--
			}
		}
	}
}

func (c *searchingClient) hearSearch(tag, items string) {
	if m := allItem.FindStringSubmatch(items); m != nil {
		c.answer = numbersIn(m[1])
	}
	i := slices.IndexFunc(c.searches, func(s *keptSearch) bool { return s.tag == tag })
	for _, m := range changeItem.FindAllStringSubmatch(items, -1) {
		if i < 0 {
			c.fail("changes of an unknown search")
		}
		pairs := strings.Fields(m[2])
		for len(pairs) > 1 {
			position, _ := strconv.Atoi(pairs[0])
			c.searches[i].apply(c, m[1] == "ADDTO", position, numbersIn(pairs[1]))
			pairs = pairs[2:]
		}
	}
}

func numbersIn(set string) (list []uint32) {
	for uid := range imaptest.UIDs(set) {
		list = append(list, uint32(uid))
	}
	return list
}

// apply applies one pair of ADDTO or REMOVEFROM (RFC 5267 §4.3.3, §4.3.4).
func (s *keptSearch) apply(c *searchingClient, adding bool, position int, numbers []uint32) {
	for i, n := range numbers {
		at, found := position-1+i, slices.Contains(s.result, n)
		if position == 0 {
			at, _ = slices.BinarySearch(s.result, n)
		} else if !adding {
			at = position - 1
		}
		switch {
		case found == adding:
			c.fail("%s: adding is %v, but %d is in %d", s.tag, adding, n, s.result)
		case adding && at > len(s.result):
			c.fail("%s: no position %d in %d", s.tag, at+1, s.result)
		case adding:
			s.result = slices.Insert(s.result, at, n)
		case s.result[at] != n:
			c.fail("%s: %d is not at position %d of %d", s.tag, n, at+1, s.result)
		default:
			s.result = slices.Delete(s.result, at, at+1)
		}
	}
}
