package semantics

import (
	"bytes"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Stores that read only the beginning of the text must find the same digest as those that have the list.
func TestFilterDigest(t *testing.T) {
	digestOf := func(name string, fill byte) mailbox.Annotation {
		return mailbox.Annotation{Name: name, Value: bytes.Repeat([]byte{fill}, len(mailstore.FilterDigest{}))}
	}
	scripts, settings := digestOf(mailstore.FilterAnnotation, 1), digestOf(mailstore.SettingsAnnotation, 2)
	other := mailbox.Annotation{Name: "/private/comment", Value: []byte(`{"Name":"/sieve/digest","Value":"`)}
	for want, list := range [][]mailbox.Annotation{{other}, {other, scripts}, {other, settings}, {settings, other, scripts}} {
		for range 2 {
			text, err := FormatAnnotations(list)
			if err != nil {
				t.Fatal(err)
			}
			got := ParseFilterDigest([]byte(text[:min(len(text), FilterDigestEnd)]))
			if got != FindFilterDigest(list) || int(got[0]) != want {
				t.Errorf("%s: got %x", text, got)
			}
			slices.Reverse(list)
		}
	}
}
