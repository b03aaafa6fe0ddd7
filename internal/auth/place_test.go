package auth

import (
	"strings"
	"testing"
)

// TestFieldsOfPlace: Dovecot's extra fields for proxies describe the same server, in any order.
func TestFieldsOfPlace(t *testing.T) {
	for fields, want := range map[string]Place{
		"host=imap.example.org":      {Host: "imap.example.org", Elsewhere: true},
		"HOST=[2001:db8::1]:1143":    {Host: "2001:db8::1", Port: "1143", Elsewhere: true},
		"host=":                      {},
		"proxy host=":                {Elsewhere: true},
		"proxy_maybe=y":              {Elsewhere: true},
		"port=993 port=":             {Port: "993"},
		"ssl=yes":                    {TLS: "implicit"},
		"ssl=any-cert":               {TLS: "implicit", AnyCertificate: true},
		"starttls=yes ssl=yes":       {TLS: "starttls"},
		"ssl=any-cert starttls=yes":  {TLS: "starttls", AnyCertificate: true},
		"starttls=any-cert ssl=yes":  {TLS: "starttls", AnyCertificate: true},
		"tls=NONE":                   {TLS: "none"},
		"destuser=a master=b pass=c": {User: "a", Master: "b", Password: "c"},
	} {
		var got Place
		for field := range strings.FieldsSeq(fields) {
			name, value, _ := strings.Cut(field, "=")
			if known, err := got.Set(name, value); !known || err != nil {
				t.Errorf("%s: %v, %v", field, known, err)
			}
		}
		if got != want {
			t.Errorf("%s: got %v, want %v", fields, got, want)
		}
	}

	var p Place
	if known, _ := p.Set("quota_rule", "*:storage=1G"); known {
		t.Error("a quota counts as a part of the place")
	}
	if _, err := p.Set("tls", "sometimes"); err == nil {
		t.Error("an unknown kind of TLS is accepted")
	}
}
