package semantics

import (
	"bytes"
	"encoding/base64"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// digestNames are the annotations with which the result of FormatAnnotations begins, as far as they exist.
// Earlier releases keep the order of the annotations that they do not know, so their changes leave them in place.
var digestNames = []string{mailstore.FilterAnnotation, mailstore.SettingsAnnotation}

const (
	encodedDigest = (len(mailstore.FilterDigest{}) + 2) / 3 * 4 // base64 has four characters for three bytes
	digestFrame   = len(`,{"Name":"","Value":""}`)
	// FilterDigestEnd is the number of bytes that ParseFilterDigest needs.
	FilterDigestEnd = len(mailstore.FilterAnnotation+mailstore.SettingsAnnotation) + 2*(digestFrame+encodedDigest)
)

// digestsFirst returns the list in the order that ParseFilterDigest needs.
func digestsFirst(list []mailbox.Annotation) []mailbox.Annotation {
	for _, name := range slices.Backward(digestNames) {
		i := slices.IndexFunc(list, func(a mailbox.Annotation) bool { return a.Name == name })
		if i > 0 {
			list = slices.Concat(list[i:i+1], list[:i], list[i+1:])
		}
	}
	return list
}

// FindFilterDigest returns the digest among the annotations of an account, or zero.
func FindFilterDigest(list []mailbox.Annotation) (digest mailstore.FilterDigest) {
	for _, a := range list {
		if slices.Contains(digestNames, a.Name) {
			digest = withDigest(digest, a.Value)
		}
	}
	return digest
}

func withDigest(digest mailstore.FilterDigest, value []byte) mailstore.FilterDigest {
	var other mailstore.FilterDigest
	copy(other[:], value)
	return digest.With(other)
}

// ParseFilterDigest is FindFilterDigest for the first FilterDigestEnd bytes of a result of
// FormatAnnotations. So a delivery never reads inactive scripts or other annotations.
func ParseFilterDigest(start []byte) (digest mailstore.FilterDigest) {
	for _, name := range digestNames {
		rest, exists := bytes.CutPrefix(bytes.TrimLeft(start, "[,"), []byte(`{"Name":"`+name+`","Value":"`))
		if !exists {
			continue
		}
		var encoded []byte
		encoded, start, _ = bytes.Cut(rest, []byte(`"}`))
		value, err := base64.StdEncoding.AppendDecode(nil, encoded)
		if err != nil {
			return mailstore.FilterDigest{1} // it identifies no scripts, so the caller reads all annotations
		}
		digest = withDigest(digest, value)
	}
	return digest
}
