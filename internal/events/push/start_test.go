package push

import (
	"slices"
	"testing"
)

// A node lists the watched users before Start has read Apple's certificate.
func TestWatchesBeforeStart(t *testing.T) {
	inWorld(t, func(w *world) {
		w.register(deviceToken)
		for certificate, want := range map[string][]string{w.o.AppleCertificate: {"INBOX"}, "": nil} {
			o := w.o
			o.AppleCertificate = certificate
			restarted := New(o)
			defer restarted.Close()
			watches, err := restarted.Watches(w.Context())
			if err != nil || !slices.Equal(watches["ada"], want) {
				w.Errorf("with the certificate %q: got %v and %v, want %v", certificate, watches, err, want)
			}
		}
	})
}
