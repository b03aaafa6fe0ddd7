package clientconn

import (
	"os"
	"path/filepath"
	"testing"
)

// TestIncompletePEMBlock: a revocation list that was cut off must not be skipped.
func TestIncompletePEMBlock(t *testing.T) {
	const begin, end = "-----BEGIN X509 CRL-----\nAAAA\n", "-----END X509 CRL-----\n"
	path := filepath.Join(t.TempDir(), "crl")
	for text, valid := range map[string]bool{begin + end + begin + end: true, begin + end + begin: false} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := readPEM(path, "X509 CRL", func([]byte) error { return nil }); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}
