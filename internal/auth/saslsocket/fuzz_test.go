package saslsocket

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// FuzzConnection sends any input to a server, which must answer only in lines of the protocol and
// then end.
func FuzzConnection(f *testing.F) {
	f.Add("VERSION\t1\t1\nCPID\t1\nAUTH\t1\tPLAIN\tservice=smtp\trip=192.0.2.7\tresp=" + plain("", "ada") + "\n")
	f.Add("VERSION\t1\t0\nAUTH\t1\tLOGIN\tresp=\nCONT\t1\tYWRh\nCONT\t1\tYQ==\nCANCEL\t1\n")
	f.Add("VERSION\t1\t1\nAUTH\t1\tlogin\nAUTH\t2\tLOGIN\nAUTH\t3\tPLAIN\nAUTH\t4\tPLAIN\nCONT\t1\t=\nCONT\t4\t!\n")
	f.Add("VERSION\t1\t1\r\nAUTH\t4294967295\tPLAIN\trip=::ffff:192.0.2.7%x\tresp==\n\n")
	f.Add("VERSION\nAUTH")
	f.Fuzz(func(t *testing.T, input string) {
		nobodyWaits := make(chan struct{})
		close(nobodyWaits)
		s := New(Options{Auth: &fakeAuth{block: nobodyWaits}, MaxConnections: 1, MaxLogins: 2, Timeout: time.Minute, Log: zerolog.Nop()})
		client, server := net.Pipe()
		go func() {
			io.WriteString(client, input)
			io.WriteString(client, "\nEND\n") // an unknown command
		}()
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer server.Close()
			s.open(context.Background(), server).Serve()
		}()
		out, err := io.ReadAll(client)
		if err != nil {
			t.Fatal(err)
		}
		<-done
		client.Close()
		_, answers, ok := strings.Cut(string(out), "DONE\n")
		if !ok {
			t.Fatalf("no greeting: %q", out)
		}
		for line := range strings.Lines(answers) {
			verb, _, _ := strings.Cut(line, "\t")
			if !strings.HasSuffix(line, "\n") || verb != "OK" && verb != "FAIL" && verb != "CONT" {
				t.Errorf("answer %q", line)
			}
		}
	})
}
