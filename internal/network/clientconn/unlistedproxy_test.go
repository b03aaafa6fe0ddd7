package clientconn

import (
	"net/netip"
	"testing"
)

func TestUnlistedProxy(t *testing.T) {
	const v1 = "PROXY TCP4 192.0.2.1 192.0.2.2 1 143\r\n"
	binary := v2(0x20, 0)
	config := certificates(t, "mail.example").Config()
	for name, c := range map[string]struct {
		earlier, input string
		listed, tls    bool
		want           int
	}{
		"v1":             {input: v1, want: 1},
		"v1 unknown":     {input: "PROXY UNKNOWN\r\n", want: 1},
		"v2":             {input: binary, want: 2},
		"v1 and TLS":     {input: v1, tls: true, want: 1},
		"v2 and TLS":     {input: binary, tls: true, want: 2},
		"tag":            {input: "PROXY NOOP\r\n"},
		"no TLS":         {input: "a LOGIN b c\r\n", tls: true},
		"later":          {earlier: "a NOOP\r\n", input: v1},
		"after STARTTLS": {earlier: "a STARTTLS\r\n", input: v1, tls: true},
		"listed":         {input: v1 + v1, listed: true},
	} {
		t.Run(name, func(t *testing.T) {
			got := 0
			o := &Options{UnlistedProxy: func(_ *Conn, version int) { got = version }}
			if c.listed {
				o.Proxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
			}
			client, server := loopback(t)
			send(t, client, c.earlier+c.input)
			conn := accept(t, server, o)
			receive(t, conn, c.earlier)
			var err error
			if c.tls {
				err = conn.StartTLS(t.Context(), config, 0)
			} else {
				_, err = conn.Read(make([]byte, 100))
			}
			if got != c.want || (err != nil) != c.tls {
				t.Errorf("version %d, want %d; %v", got, c.want, err)
			}
			namesClient := c.want == 1 && c.input == v1
			if claimed := conn.ClaimedClient(); (claimed.String() == "192.0.2.1") != namesClient {
				t.Errorf("got the claimed client %v, want 192.0.2.1: %v", claimed, namesClient)
			}
		})
	}
}
