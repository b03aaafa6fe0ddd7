package migration

import (
	"strings"
	"testing"
)

// TestOutputOfCopier: ssh repeats its question, and ends its lines as a terminal needs them.
func TestOutputOfCopier(t *testing.T) {
	output := &tail{text: []byte("Denied.\r\nDenied.\r\n\r\ndsync(ada): Info: copied\nPassword: \r\nPassword: ")}
	if got, want := string(output.summary()), "Denied.\nPassword:"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyEndOfOutputIsKept(t *testing.T) {
	output := new(tail)
	for _, part := range []string{"first", strings.Repeat("x", tailSize), "last"} {
		_, err := output.Write([]byte(part))
		must(t, err)
	}
	if got, want := string(output.summary()), strings.Repeat("x", tailSize-len("last"))+"last"; got != want {
		t.Errorf("got %d bytes that end in %q", len(got), got[len(got)-10:])
	}
}
