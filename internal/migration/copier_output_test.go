package migration

import "testing"

// TestOutputOfCopier: ssh repeats its question, and ends its lines as a terminal needs them.
func TestOutputOfCopier(t *testing.T) {
	output := &tail{text: []byte("Denied.\r\nDenied.\r\n\r\ndsync(ada): Info: copied\nPassword: \r\nPassword: ")}
	if got, want := string(output.summary()), "Denied.\nPassword:"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
