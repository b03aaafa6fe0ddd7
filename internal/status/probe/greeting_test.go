package probe

import (
	"io"
	"net"
	"strings"
	"testing"
)

func TestCheckGreeting(t *testing.T) {
	for greeting, want := range map[string]string{
		"* OK ready\r\n":                  "",
		"* BYE [UNAVAILABLE] not now\r\n": `refuses the connection: "* BYE [UNAVAILABLE] not now"`,
		"* bye \x1b[2J":                   `refuses the connection: "* bye \x1b[2J"`,
		"* O":                             "no greeting",
	} {
		client, server := net.Pipe()
		go func() {
			_, _ = io.WriteString(server, greeting)
			server.Close()
		}()
		stream, err := checkGreeting(client)
		if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", greeting, err, want)
		}
		if err == nil {
			if rest, _ := io.ReadAll(stream); string(rest) != greeting {
				t.Errorf("%q: the client gets %q", greeting, rest)
			}
		}
		client.Close()
	}
}
