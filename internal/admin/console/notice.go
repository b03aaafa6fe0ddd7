package console

import (
	"encoding/base64"
	"strings"
)

// A notice is the result of a change, for the next page that the browser loads.
type notice struct {
	Text  string
	Wrong bool // the change failed
	// forwarder is the user whose forwardings the page warns of, if there are any.
	forwarder string
}

// maxNotice is the largest length of a notice in bytes. Browsers accept cookies of 4 KiB.
const maxNotice = 2000

const (
	wrongNotice   = "wrong."
	forwarderMark = "~"
)

// String returns the notice as the value of a cookie.
func (n notice) String() string {
	text := n.Text
	if len(text) > maxNotice {
		text = strings.ToValidUTF8(text[:maxNotice], "") + "…"
	}
	text = base64.RawURLEncoding.EncodeToString([]byte(text))
	if n.forwarder != "" {
		text += forwarderMark + base64.RawURLEncoding.EncodeToString([]byte(n.forwarder))
	}
	if n.Wrong {
		text = wrongNotice + text
	}
	return text
}

// parseNotice parses the result of String. A damaged notice is empty.
func parseNotice(value string) notice {
	value, wrong := strings.CutPrefix(value, wrongNotice)
	value, encodedName, _ := strings.Cut(value, forwarderMark)
	text, textErr := base64.RawURLEncoding.DecodeString(value)
	name, nameErr := base64.RawURLEncoding.DecodeString(encodedName)
	if textErr != nil || nameErr != nil {
		return notice{}
	}
	return notice{Text: string(text), Wrong: wrong, forwarder: string(name)}
}
