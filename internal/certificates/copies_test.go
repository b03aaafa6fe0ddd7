package certificates

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/base/filewatch"
	"github.com/starling-mail/starling/internal/config"
)

func TestSelfSignedKeepsCertificate(t *testing.T) {
	s := newTestDir(t)
	pair := s.selfSigned("a")
	before := filewatch.Sum(pair.Cert, pair.Key)
	s.selfSigned("a")
	if filewatch.Sum(pair.Cert, pair.Key) != before {
		t.Error("the certificate is replaced")
	}
}

// TestCertificateCopies: a copy is used only instead of a file that cannot be read.
func TestCertificateCopies(t *testing.T) {
	s := newTestDir(t)
	c, pair, copies := config.Default(), s.issue("a", time.Hour), s.path("copies")
	c.TLS.Certificates = []config.Certificate{pair, {Cert: ACMEFile(c), Key: ACMEFile(c)}}
	s.must(Copy(c, copies, os.Getgid()))
	s.fails(Copy(c, s.path("missing/copies"), os.Getgid()), "mkdir")

	t.Setenv(CopiesVariable, copies)
	if got := readablePair(pair); got != pair {
		t.Errorf("readable files: %v", got)
	}
	s.must(os.Remove(pair.Key))
	if got := readablePair(pair); got.Key != filepath.Join(copies, copyName(pair.Key)) {
		t.Errorf("an unreadable key: %v", got)
	}
	s.must(os.RemoveAll(copies))
	if got := readablePair(pair); got != pair {
		t.Errorf("without copies: %v", got)
	}
}

// TestOtherPEMBlocks: TLS skips them, whatever they contain.
func TestOtherPEMBlocks(t *testing.T) {
	s := newTestDir(t)
	text, err := os.ReadFile(s.issue("a", time.Hour).Cert)
	s.must(err)
	if list := certificatesIn(bytes.ReplaceAll(text, []byte("CERTIFICATE"), []byte("OTHER"))); len(list) > 0 {
		t.Errorf("%d certificates", len(list))
	}
}

// TestCopyIsLinear counts allocations, which unlike time do not depend on the machine's load.
func TestCopyIsLinear(t *testing.T) {
	perPair := func(pairs int) float64 {
		s := newTestDir(t)
		for i := range pairs {
			s.issue(fmt.Sprint("live/", i), time.Hour)
		}
		c := withPairs(s.pairIn("live/*"))
		return testing.AllocsPerRun(1, func() { s.must(Copy(c, s.path("copies"), os.Getgid())) }) / float64(pairs)
	}
	few, many := perPair(3), perPair(30)
	if many > 1.2*few {
		t.Errorf("%.0f allocations for each of few pairs, but %.0f for each of many", few, many)
	}
}
