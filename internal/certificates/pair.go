package certificates

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/clientconn"
)

// A loadedPair is a good version of a pair.
type loadedPair struct {
	foundPair
	certificate     tls.Certificate
	certSum, keySum [sha256.Size]byte
	// chainWarning describes a fault of the chain, or returns nothing. It verifies signatures only once.
	chainWarning func() string
	trusted      func() bool // by the system's CAs; likewise
}

func (p loadedPair) validity() clientconn.Validity {
	return clientconn.Validity{File: p.Cert, From: p.certificate.Leaf.NotBefore, Until: p.certificate.Leaf.NotAfter}
}

func (p loadedPair) forStream() clientconn.LoadedPair {
	return clientconn.LoadedPair{
		KeyPair:     clientconn.KeyPair(p.Certificate),
		Certificate: p.certificate,
		// certbot leaves the old directory behind if the names of a certificate change.
		Unordered: !p.isListed(),
		Trusted:   p.trusted,
	}
}

// loadPair reads a pair or its copies. It parses them only if they differ from previous, which may be
// zero. After an error it returns previous.
func loadPair(p foundPair, previous loadedPair) (loadedPair, error) {
	previous.foundPair = p
	files := readablePair(p.Certificate)
	cert, err := p.readCert(files)
	if err != nil {
		return previous, err
	}
	loaded := loadedPair{foundPair: p, certSum: sha256.Sum256(cert)}
	sameCert := loaded.certSum == previous.certSum
	if sameCert && p.isListed() && isPipe(files.Key) { // its writer may have gone, and no other key would fit
		return previous, nil
	}
	key, err := p.readKey(files, cert)
	if err != nil {
		return previous, err
	}
	loaded.keySum = sha256.Sum256(key)
	if sameCert && loaded.keySum == previous.keySum {
		return previous, nil
	}
	loaded.certificate, err = p.parse(cert, key)
	if err != nil {
		return previous, err
	}
	der := loaded.certificate.Certificate
	loaded.trusted = sync.OnceValue(func() bool { return isTrusted(parseChain(der)) })
	loaded.chainWarning = sync.OnceValue(func() string {
		chain := parseChain(der)
		return cmp.Or(chainProblem(chain), missingIssuer(chain, nil))
	})
	return loaded, nil
}

// parseChain returns nil for a damaged chain.
func parseChain(der [][]byte) []*x509.Certificate {
	chain, _ := x509.ParseCertificates(slices.Concat(der...))
	return chain
}

// readCert reads the certificate of files, which are those of p or their copies.
func (p foundPair) readCert(files config.Certificate) ([]byte, error) {
	cert, err := p.readFile(files.Cert)
	return cert, atKey(p.setting()+".cert", err)
}

// readKey reads the key for the result of readCert.
func (p foundPair) readKey(files config.Certificate, cert []byte) ([]byte, error) {
	if files.Key == files.Cert {
		return cert, nil
	}
	key, err := p.readFile(files.Key)
	if err != nil {
		return nil, noteOnlyCAs(cert, atKey(p.setting()+".key", err))
	}
	return key, nil
}

var errOnlyCAs = errors.New("the certificate is that of a CA")

// noteOnlyCAs adds errOnlyCAs to the fault of a pair, if it applies.
func noteOnlyCAs(cert []byte, fault error) error {
	if hasOnlyCAs(cert) {
		return fmt.Errorf("%w (%w)", fault, errOnlyCAs)
	}
	return fault
}

func (p foundPair) parse(cert, key []byte) (tls.Certificate, error) {
	certificate, err := tls.X509KeyPair(cert, key)
	if err != nil {
		err = fmt.Errorf("%s: certificate %s, key %s: %w", p.setting(), p.Cert, p.Key, pairFault(p.Certificate, cert, key, err))
		return certificate, noteOnlyCAs(cert, err)
	}
	return certificate, nil
}

// maxPEM is the largest size of a certificate or key file, in bytes.
const maxPEM = 4 << 20

// readFile reads one file. A pipe or device in a customer's directory must not hold up all other pairs.
func (p foundPair) readFile(path string) ([]byte, error) {
	f, err := openWithoutWaiting(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !p.isListed() && !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "read", Path: path, Err: errors.New("not a regular file")}
	}
	if info.Mode()&fs.ModeNamedPipe != 0 {
		return readPipe(f)
	}
	return readLimited(f)
}

func readLimited(f *os.File) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(f, maxPEM+1))
	if len(text) > maxPEM {
		return nil, &fs.PathError{Op: "read", Path: f.Name(), Err: textfile.ErrTooLarge}
	}
	return text, err
}

func openWithoutWaiting(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}
