package message

import (
	"bytes"

	"golang.org/x/text/transform"
)

// An iso2022KRDecoder converts ISO-2022-KR, the charset of old Korean mail, to EUC-KR. In
// ISO-2022-KR, the octets of Korean letters are between the control characters SO and SI, and their
// highest bits are 0.
type iso2022KRDecoder struct {
	korean bool
	escape int // octets of koreanDesignator that have been read
}

// koreanDesignator is the escape sequence at the start of a text that assigns Korean letters to SO.
// It can be skipped, because SO never means anything else.
var koreanDesignator = []byte("\x1b$)C")

func (d *iso2022KRDecoder) Reset() { *d = iso2022KRDecoder{} }

// Transform never fails: octets that are invalid in ISO-2022-KR stay as they are.
func (d *iso2022KRDecoder) Transform(dst, src []byte, _ bool) (nDst, nSrc int, err error) {
	for _, c := range src {
		if nDst+len(koreanDesignator) > len(dst) {
			return nDst, nSrc, transform.ErrShortDst
		}
		nSrc++
		if c == koreanDesignator[d.escape] {
			d.escape = (d.escape + 1) % len(koreanDesignator)
			continue
		}
		nDst += copy(dst[nDst:], koreanDesignator[:d.escape]) // it was another escape sequence
		d.escape = 0
		switch {
		case c == 0x0e:
			d.korean = true
		case c == 0x0f:
			d.korean = false
		case c == '\n': // each line begins in ASCII
			d.korean = false
			fallthrough
		case !d.korean || bytes.IndexByte([]byte(" \t\r"), c) >= 0:
			dst[nDst] = c
			nDst++
		default:
			dst[nDst] = c | 0x80
			nDst++
		}
	}
	return nDst, nSrc, nil
}
