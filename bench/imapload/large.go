package main

import (
	"cmp"
	"fmt"
	"math/rand"
	"strings"
	"time"
)

// largeJobs are the operations of the command large. They begin without a selected mailbox.
var largeJobs = map[string]func(*stopwatch, *options){
	"fill":  func(*stopwatch, *options) {},
	"first": func(s *stopwatch, o *options) { s.showMailbox(o, 1) },
	"read": func(s *stopwatch, o *options) {
		s.showMailbox(o, 1)
		s.showMailbox(o, 3)
	},
	"search": func(s *stopwatch, o *options) {
		s.do("SELECT " + quote(o.mailbox))
		s.time("page_ms", 1, "UID SEARCH RETURN (PARTIAL -1:-50) BODY "+commonWord)
		s.time("search_ms", 1, "UID SEARCH BODY "+commonWord)
		s.time("again_ms", 3, "UID SEARCH BODY "+commonWord)
	},
	"change": func(s *stopwatch, o *options) {
		s.do("SELECT "+quote(o.mailbox), `UID STORE 1:* -FLAGS.SILENT (\Seen)`)
		s.time("mark_ms", 1, `UID STORE 1:* +FLAGS.SILENT (\Seen)`)
		copied, moved := fmt.Sprint("copied", time.Now().UnixNano()), fmt.Sprint("moved", time.Now().UnixNano())
		s.do("CREATE "+copied, "CREATE "+moved)
		s.time("copy_ms", 1, fmt.Sprintf("COPY 1:%d %s", max(1, s.c.messages/10), copied))
		s.do("SELECT " + copied)
		s.time("move_ms", 1, "UID MOVE 1:* "+moved)
		s.do("SELECT "+moved, `UID STORE 1:* +FLAGS.SILENT (\Deleted)`)
		s.time("expunge_ms", 1, "UID EXPUNGE 1:*")
		s.do("UNSELECT", "DELETE "+copied, "DELETE "+moved)
	},
}

// A stopwatch times commands. After an error it sends no further ones.
type stopwatch struct {
	c   *conn
	r   report
	err error
}

func (s *stopwatch) do(commands ...string) {
	for _, text := range commands {
		if s.err == nil {
			if err := s.c.cmd(text, nil); err != nil {
				s.err = fmt.Errorf("%s: %w", text, err)
			}
		}
	}
}

// time reports the median time of n runs of a command.
func (s *stopwatch) time(name string, n int, command string) {
	times := make([]float64, n)
	for i := range times {
		start := time.Now()
		s.do(command)
		times[i] = ms(time.Since(start))
	}
	s.r[name] = quantile(times, 0.5)
}

// showMailbox sends the commands with which a client shows a mailbox, n times each.
func (s *stopwatch) showMailbox(o *options, n int) {
	s.time("select_ms", n*n*n, "SELECT "+quote(o.mailbox)) // more often, because it takes only microseconds
	s.time("flags_ms", n, "UID FETCH 1:* (FLAGS)")
	s.time("sort_ms", n, "UID SORT (DATE) UTF-8 ALL")
}

func runLarge(o *options) (report, error) {
	c, err := o.open(0, o.addrs[0])
	if err != nil {
		return nil, err
	}
	defer c.close()
	s := stopwatch{c: c, r: report{}}
	if o.fill > 0 {
		s.err = c.fillLarge(o)
	}
	largeJobs[o.op](&s, o)
	return s.r, s.err
}

// commonWord is in every fourth message of a large mailbox.
const commonWord = "budget"

// fillLarge fills the mailbox with messages of 1 KB. They have 5,000 different words, so that they
// are not easier to compress or to index than real mail. Their dates are not quite in order.
func (c *conn) fillLarge(o *options) error {
	r := rand.New(rand.NewSource(1))
	vocabulary := make([]string, 5000)
	for i := range vocabulary {
		for range 3 + r.Intn(7) {
			vocabulary[i] += string("etaoinshrdlucmfw"[r.Intn(16)])
		}
	}
	line := func(b *strings.Builder, words int) {
		for range words - 1 {
			b.WriteString(vocabulary[r.Intn(len(vocabulary))] + " ")
		}
		b.WriteString(vocabulary[r.Intn(len(vocabulary))] + "\r\n")
	}
	c.ensureBox(o.mailbox)
	have, err := c.selectBox(o.mailbox)
	for err = cmp.Or(err, c.cmd("UNSELECT", nil)); err == nil && have < o.fill; {
		var list []string
		for ; len(list) < 200 && have < o.fill; have++ {
			var b strings.Builder
			date := time.Unix(1_400_000_000+int64(have*1200+r.Intn(90_000)), 0).UTC().Format(time.RFC1123Z)
			fmt.Fprintf(&b, "From: s%d@example.org\r\nTo: u@example.org\r\nDate: %s\r\n", have%500, date)
			fmt.Fprintf(&b, "Message-ID: <%d@example.org>\r\nSubject: ", have)
			line(&b, 4)
			b.WriteString("\r\n")
			for range 12 {
				line(&b, 10)
			}
			if have%4 == 0 {
				b.WriteString(commonWord + "\r\n")
			}
			list = append(list, b.String())
		}
		err = c.append(o.mailbox, list...)
	}
	return err
}
