package push

import (
	"cmp"
	"strconv"
	"strings"
	"unicode"

	"github.com/starling-mail/starling/internal/events/newmail"
)

// The values of Device.Shows. Each shows more than the one before.
const (
	showCount   = "count"
	showSender  = "sender"
	showSubject = "subject"
	showPreview = "preview"
)

var detailLevels = []string{showCount, showSender, showSubject, showPreview}

// Limits that keep a notice below the 4,096 bytes that ntfy accepts.
const (
	maxListed  = 5 // mails that a notice describes
	maxSender  = 100
	maxSubject = 250
	maxPreview = 300
)

// describe returns the text about one mail in a notice.
func describe(m *newmail.Message, shows string) string {
	if m.Missing {
		return ""
	}
	sender := cmp.Or(clip(m.From.Name, maxSender), clip(m.From.Address, maxSender))
	subject := clip(m.Subject, maxSubject)
	switch shows {
	case showSender:
		return sender
	case showSubject:
		return join(sender, ": ", subject)
	case showPreview:
		return join(join(sender, ": ", subject), "\n", clip(m.Preview, maxPreview))
	}
	return ""
}

// join puts a separator between two texts, unless one is empty.
func join(first, separator, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + separator + second
}

// clip returns a stranger's text as one line of about size bytes at most, without characters that
// control a display.
func clip(text string, size int) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(text, "\ufffd"), func(r rune) bool {
		return unicode.IsSpace(r) || unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
	})
	line := strings.Join(words, " ")
	if len(line) > size {
		return strings.ToValidUTF8(line[:size], "") + "…"
	}
	return line
}

func (n *notice) title() string {
	if n.Mails > 1 {
		return strconv.Itoa(n.Mails) + " new mails"
	}
	return "New mail"
}

func (n *notice) text() string {
	text := strings.TrimSpace(strings.Join(n.Latest, "\n"))
	unlisted := n.Mails - len(n.Latest)
	switch {
	case text == "":
		return "Please open your mail program."
	case unlisted > 0:
		return text + "\nand " + strconv.Itoa(unlisted) + " more"
	}
	return text
}
