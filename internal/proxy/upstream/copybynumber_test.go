package upstream_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// helpDeskMails is the number of mails that a helpDesk finds. Their subjects are m1, m2 and so on.
const helpDeskMails = 3

var helpDeskSubject = regexp.MustCompile(`Subject: (m\d)`)

// A helpDesk is a script that files mail by sequence number, and ignores EXPUNGE responses. It stores
// \Deleted only after OK, and expunges at the end.
type helpDesk struct {
	client     *siteClient
	beforeStep func()
	read       []string // subjects
}

func (h *helpDesk) step(format string, args ...any) (answer string, ok bool) {
	h.beforeStep()
	answer = h.client.run(fmt.Sprintf(format, args...))
	return answer, strings.Contains(answer, fmt.Sprintf("t%d OK", h.client.tags))
}

func (h *helpDesk) collect() {
	h.client.ok("SELECT INBOX", fmt.Sprintf("* %d EXISTS", helpDeskMails))
	for number := 1; number <= helpDeskMails; number++ {
		answer, ok := h.step("FETCH %d (BODY.PEEK[])", number)
		subjects := subjectsIn(answer)
		if !ok || len(subjects) == 0 {
			continue
		}
		h.read = append(h.read, subjects...)
		if _, ok := h.step("COPY %d Done", number); ok {
			h.step(`STORE %d +FLAGS.SILENT (\Deleted)`, number)
		}
	}
	h.step("EXPUNGE")
}

func subjectsIn(answer string) (subjects []string) {
	for _, match := range helpDeskSubject.FindAllStringSubmatch(answer, -1) {
		subjects = append(subjects, match[1])
	}
	return subjects
}

// A mailSource is a way in which a client reaches the mail of a site.
type mailSource struct {
	name    string
	hidden  string
	connect func(s *site) *siteClient
}

func mailSources() []mailSource {
	throughNode := func(s *site) *siteClient { return s.client(0, "secret") }
	return []mailSource{
		{name: "built-in store", connect: (*site).direct},
		{name: "backend with QRESYNC", connect: throughNode},
		{name: "backend without QRESYNC", hidden: "QRESYNC CONDSTORE", connect: throughNode},
	}
}

// fillHelpDesk creates the mails and the mailbox Done, and returns a client that has selected INBOX.
func fillHelpDesk(s *site) *siteClient {
	colleague := s.direct()
	colleague.ok("CREATE Done")
	for uid := 1; uid <= helpDeskMails; uid++ {
		colleague.ok(appendTo("INBOX", fmt.Sprint("m", uid)))
	}
	colleague.ok("SELECT INBOX")
	return colleague
}

func (c *siteClient) expunge(uid int) {
	c.ok(fmt.Sprintf(`UID STORE %d +FLAGS.SILENT (\Deleted)`, uid))
	c.ok(fmt.Sprint("UID EXPUNGE ", uid))
}

// TestFilingByNumberLosesNoMail: a colleague expunges each mail before each step of the script, and the
// node hears of it in time or too late. Every other mail stays in INBOX, or was read and copied.
func TestFilingByNumberLosesNoMail(t *testing.T) {
	const steps = 3*helpDeskMails + 1
	for _, source := range mailSources() {
		for _, lead := range []time.Duration{0, 5 * time.Second} {
			for uid := 1; uid <= helpDeskMails; uid++ {
				for step := 1; step <= steps; step++ {
					name := fmt.Sprintf("%s/m%d goes %v before step %d", source.name, uid, lead, step)
					t.Run(name, func(t *testing.T) {
						onSite(t, 1, nil, func(s *site) { fileDuringExpunge(s, source, uid, step, lead) })
					})
				}
			}
		}
	}
}

func fileDuringExpunge(s *site, source mailSource, expunged, atStep int, lead time.Duration) {
	s.set(func() { s.hidden = source.hidden })
	colleague := fillHelpDesk(s)
	desk := helpDesk{client: source.connect(s)}
	step := 0
	desk.beforeStep = func() {
		step++
		if step == atStep {
			colleague.expunge(expunged)
			elapse(lead)
		}
	}
	desk.collect()
	if step < atStep {
		s.Fatalf("the script has ended after %d steps", step)
	}

	colleague.ok("SELECT INBOX")
	left := subjectsIn(colleague.ok("UID FETCH 1:* (BODY.PEEK[])"))
	colleague.ok("SELECT Done")
	copied := subjectsIn(colleague.ok("UID FETCH 1:* (BODY.PEEK[])"))
	for uid := 1; uid <= helpDeskMails; uid++ {
		subject := fmt.Sprint("m", uid)
		filed := slices.Contains(desk.read, subject) && slices.Contains(copied, subject)
		if uid != expunged && !filed && !slices.Contains(left, subject) {
			s.Errorf("%s is lost: read %v, copied %v, left %v", subject, desk.read, copied, left)
		}
	}
}

// TestCopyWithholdsExpunge: only a successful COPY by sequence number does, and only until the next
// command that may report it.
func TestCopyWithholdsExpunge(t *testing.T) {
	for _, source := range mailSources() {
		for _, c := range []struct {
			command, status string
			withholds       bool
		}{
			{"COPY 2 Done", "OK", true},
			{"copy 2:* Done", "OK", true},
			{"COPY 2 INBOX", "OK", true},
			{"COPY 1 Done", "NO", false},
			{"COPY 2 Missing", "NO", false},
			{"UID COPY 2 Done", "OK", false},
			{"MOVE 2 Done", "OK", false},
			{"UID MOVE 2 Done", "OK", false},
		} {
			t.Run(source.name+"/"+c.command, func(t *testing.T) {
				onSite(t, 1, nil, func(s *site) {
					s.set(func() { s.hidden = source.hidden })
					colleague := fillHelpDesk(s)
					client := source.connect(s)
					client.ok("SELECT INBOX")
					colleague.expunge(1)
					elapse(5 * time.Second)

					const report = "* 1 EXPUNGE"
					answer := client.run(c.command)
					status := fmt.Sprintf("t%d %s", client.tags, c.status)
					if !strings.Contains(answer, status) || strings.Contains(answer, report) == c.withholds {
						s.Errorf("got %q, want %s; EXPUNGE withheld: %t", answer, c.status, c.withholds)
					}
					if c.withholds {
						client.ok("NOOP", report)
					}
				})
			})
		}
	}
}
