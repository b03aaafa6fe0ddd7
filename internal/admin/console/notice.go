package console

import (
	"encoding/base64"
	"strings"
)

// A notice is the result of a change, for the next page that the browser loads.
type notice struct {
	Text  string
	Wrong bool // the change failed
}

// maxNotice is the largest length of a notice in bytes. Browsers accept cookies of 4 KiB.
const maxNotice = 2000

const wrongNotice = "wrong."

// String returns the notice as the value of a cookie.
func (n notice) String() string {
	text := n.Text
	if len(text) > maxNotice {
		text = strings.ToValidUTF8(text[:maxNotice], "") + "…"
	}
	text = base64.RawURLEncoding.EncodeToString([]byte(text))
	if n.Wrong {
		text = wrongNotice + text
	}
	return text
}

// parseNotice parses the result of String. A damaged notice is empty.
func parseNotice(value string) notice {
	value, wrong := strings.CutPrefix(value, wrongNotice)
	text, err := base64.RawURLEncoding.DecodeString(value)
	if err != nil {
		return notice{}
	}
	return notice{string(text), wrong}
}
