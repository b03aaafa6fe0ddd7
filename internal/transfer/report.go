package transfer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/starling-mail/starling/internal/base/display"
)

// A Count has the result for one folder.
//
// Found is always the sum of Imported, Known and the messages in Skipped.
type Count struct {
	Folder   string // name of the mailbox
	Found    int
	Imported int // by this run
	Known    int // imported by earlier runs
	Skipped  []Skip
	// Doubts is the number of problems because of which messages may be missing, split or merged.
	// There was a warning for each.
	Doubts int
	// LeftOut lists the files and directories without mail that were not imported.
	LeftOut []LeftOut
}

// A Skip is the number of messages that were not imported for the same reason.
type Skip struct {
	Reason   string // completes "skipped 3: "
	Messages int
	// Meant means that these messages should not be imported, for example because they are deleted.
	// If it is false, mail is missing.
	Meant bool
}

// Skip counts one message that was found but not imported.
func (c *Count) Skip(reason string, meant bool) {
	i := slices.IndexFunc(c.Skipped, func(s Skip) bool { return s.Reason == reason && s.Meant == meant })
	if i < 0 {
		i = len(c.Skipped)
		c.Skipped = append(c.Skipped, Skip{Reason: reason, Meant: meant})
	}
	c.Skipped[i].Messages++
}

// skipped returns the number of messages that were not imported. The result missing is the number
// of messages that should have been imported.
func (c *Count) skipped() (all, missing int) {
	for _, s := range c.Skipped {
		all += s.Messages
		if !s.Meant {
			missing += s.Messages
		}
	}
	return all, missing
}

// A Skipped is an error which means that one message of a Folder is not imported. If an error is
// neither a Skipped nor a Doubt, the message could not be read.
type Skipped struct {
	Reason string // as in Skip
	Meant  bool
}

func (s *Skipped) Error() string { return s.Reason }

// A Doubt is an error about a whole Folder. It means that some data was not understood. All
// messages that were found are still imported.
type Doubt struct{ Text string }

func (d *Doubt) Error() string { return d.Text }

// failed counts an error that Folder.Items has returned. The result warn is true if the user should
// get a warning.
func (c *Count) failed(err error) (warn bool) {
	if isDoubt(err) {
		c.Doubts++
		return true
	}
	c.Found++
	if s, ok := errors.AsType[*Skipped](err); ok {
		c.Skip(s.Reason, s.Meant)
		return !s.Meant
	}
	c.Skip("unreadable, see the warnings", false)
	return true
}

// A Report has the Counts of all folders of one account.
type Report []Count

// Complete reports whether all mail was imported without doubts.
func (r Report) Complete() bool {
	return !slices.ContainsFunc(r, func(c Count) bool {
		_, missing := c.skipped()
		return missing > 0 || c.Doubts > 0
	})
}

// Write writes the Report as a table, followed by the reasons for skipped messages.
func (r Report) Write(w io.Writer) error {
	b := bufio.NewWriter(w) // keeps the first error
	t := tabwriter.NewWriter(b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "FOUND\tIMPORTED\tHERE ALREADY\tSKIPPED\t  FOLDER")
	for _, c := range r {
		if c.Found == 0 && c.Doubts+len(c.LeftOut) > 0 {
			continue // possibly not a mailbox
		}
		all, _ := c.skipped()
		fmt.Fprintf(t, "%d\t%d\t%d\t%d\t  %s\n", c.Found, c.Imported, c.Known, all, display.Printable(c.Folder))
	}
	t.Flush()
	for _, c := range r {
		for _, s := range c.Skipped {
			fmt.Fprintf(b, "%s: skipped %d: %s\n", display.Printable(c.Folder), s.Messages, s.Reason)
		}
		if c.Doubts > 0 {
			fmt.Fprintf(b, "%s: possible problems: %d, see the warnings\n", display.Printable(c.Folder), c.Doubts)
		}
		writeLeftOut(b, c)
	}
	return b.Flush()
}
