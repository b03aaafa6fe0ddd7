package imapwire

import "encoding/base64"

// A Login has the arguments of LOGIN (RFC 9051 §6.2.3).
type Login struct{ User, Password string }

// Login reads the arguments of LOGIN.
func (d *Decoder) Login() (Login, error) {
	l := Login{User: d.spAString(), Password: d.spAString()}
	return l, d.End()
}

// An Authenticate has the arguments of AUTHENTICATE (RFC 9051 §6.2.2).
type Authenticate struct {
	Mechanism string // upper case
	// Initial is the decoded initial response: nil if there was none, empty but not
	// nil if it was "=" (RFC 4959 §3).
	Initial []byte
}

// Authenticate reads the arguments of AUTHENTICATE.
func (d *Decoder) Authenticate() (Authenticate, error) {
	d.sp()
	a := Authenticate{Mechanism: d.keyword()}
	if d.more() {
		b := d.take(func(c byte) bool { return c > ' ' && c < 0x7f })
		switch {
		case len(b) == 0:
			d.syntax("initial response is missing")
		case string(b) == "=":
			a.Initial = []byte{}
		default:
			var err error
			a.Initial, err = decodeBase64(b)
			if err != nil {
				d.fail(err)
			}
		}
	}
	return a, d.End()
}

// AuthResponse reads one line of a SASL exchange and decodes it. The result cancelled reports
// whether the client sent "*" (RFC 9051 §6.2.2). An empty line is an empty response.
func (d *Decoder) AuthResponse() (resp []byte, cancelled bool, err error) {
	line, err := d.ReadLine()
	if err != nil {
		return nil, false, err
	}
	if string(line) == "*" {
		return nil, true, nil
	}
	resp, err = decodeBase64(line)
	return resp, false, err
}

func decodeBase64(b []byte) ([]byte, error) {
	out := make([]byte, base64.StdEncoding.DecodedLen(len(b)))
	n, err := base64.StdEncoding.Strict().Decode(out, b)
	if err != nil {
		return nil, syntax("malformed base64")
	}
	return out[:n], nil
}
