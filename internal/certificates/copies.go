package certificates

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/config"
)

// CopiesVariable is the environment variable that names the directory with copies of certificates and
// keys for the service.
//
// Only root can read the keys in /etc/ssl/private and those of certbot. The setting LoadCredential=
// of systemd would copy them too, but only when the service starts, not after a renewal.
const CopiesVariable = "IMAPD_CERTIFICATES"

// Copy copies the configured certificates and keys to a directory that only root and a
// group can read, and removes all other files there. A faulty pair keeps its earlier copies, and is an
// error only if it is the first listed one.
func Copy(c *config.Config, dir string, group int) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := errors.Join(os.Chown(dir, -1, group), os.Chmod(dir, 0o750)); err != nil {
		return err
	}
	var faults []error
	var faulty []faultyPair
	copied := make(map[string]bool)
	keep := make(map[string]bool)
	pairs, _ := findPairs(c) // the server reports a missing directory
	for i, p := range pairs {
		if p.Cert == ACMEFile(c) { // the server can read its own file
			continue
		}
		keep[copyName(p.Cert)] = true
		keep[copyName(p.Key)] = true
		err := copyPair(p, dir, group)
		if err == nil {
			copied[p.Cert] = true
			continue
		}
		if i == 0 && p.isListed() {
			faults = append(faults, err)
		}
		faulty = append(faulty, faultyPair{p, err})
	}
	for _, f := range faulty {
		if copied[f.Cert] { // with another key; the note would apply to that pair too
			continue
		}
		note := copyName(f.Cert) + faultSuffix
		if errors.Is(f.err, errOnlyCAs) {
			note = copyName(f.Cert) + caSuffix
		}
		err := writeForGroup(filepath.Join(dir, note), []byte(f.err.Error()), group)
		keep[note] = err == nil // not even an overlong name may prevent the start
	}
	old, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range old {
		if !keep[e.Name()] {
			faults = append(faults, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(faults...)
}

// copyPair copies both files. A customer may have linked a match of a pattern to any file of root, so
// its content is copied only if it is a certificate with its key.
func copyPair(p foundPair, dir string, group int) error {
	cert, err := p.readCert(p.Certificate)
	if err != nil {
		return err
	}
	key, err := p.readKey(p.Certificate, cert)
	if err == nil && !p.isListed() {
		_, err = p.parse(cert, key)
	}
	if err != nil {
		return err
	}
	return errors.Join(
		atKey(p.setting()+".key", writeForGroup(filepath.Join(dir, copyName(p.Key)), key, group)),
		atKey(p.setting()+".cert", writeForGroup(filepath.Join(dir, copyName(p.Cert)), cert, group)),
	)
}

// writeForGroup writes a file that a group can read. Other processes see the old or the new content.
func writeForGroup(to string, data []byte, group int) error {
	return atomicfile.Replace(to, func(f *os.File) error {
		_, err := f.Write(data)
		return errors.Join(err, f.Chown(-1, group), f.Chmod(0o640))
	})
}

// copyName returns the name of a file's copy, from which copiedNamesIn gets the path again.
func copyName(path string) string { return url.PathEscape(path) }

// readablePair returns the copies of a certificate and its key if this process cannot read the
// files themselves.
func readablePair(p config.Certificate) config.Certificate {
	dir := os.Getenv(CopiesVariable)
	if dir == "" {
		return p
	}
	usesPipe := isPipe(p.Cert) || isPipe(p.Key) // root has emptied it
	if !usesPipe && readable(p.Cert) && readable(p.Key) {
		return p
	}
	copied := config.Certificate{Cert: filepath.Join(dir, copyName(p.Cert)), Key: filepath.Join(dir, copyName(p.Key))}
	if !readable(copied.Cert) || !readable(copied.Key) {
		return p
	}
	return copied
}

func readable(path string) bool {
	if isPipe(path) { // opening it would make its writer send the key to nobody
		const read = 4
		return syscall.Access(path, read) == nil
	}
	f, err := openWithoutWaiting(path)
	if err != nil {
		return false
	}
	f.Close()
	return true
}

// copyPath returns the path of a file's copy, or "" if the service gets no copies.
func copyPath(path string) string {
	dir := os.Getenv(CopiesVariable)
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, copyName(path))
}

// faultSuffix ends the name of a file that tells the server why a pair was not copied. No copyName
// contains "#".
const faultSuffix = "#fault"

// caSuffix replaces faultSuffix for errOnlyCAs.
const caSuffix = "#ca"

// copyFault returns the reason why root has not copied a pair that this process cannot read, or nil.
func copyFault(p config.Certificate) error {
	path := copyPath(p.Cert)
	if path == "" {
		return nil
	}
	if readable(p.Cert) && readable(p.Key) {
		return nil
	}
	if !isMissing(path + caSuffix) {
		return fmt.Errorf("%s: %w", p.Cert, errOnlyCAs)
	}
	text, err := os.ReadFile(path + faultSuffix)
	if err != nil {
		return nil
	}
	return errors.New(string(text))
}

// wasCopied reports whether root has copied a certificate, or has tried to.
func wasCopied(cert string) bool {
	return !isMissing(copyPath(cert)) || !isMissing(copyPath(cert)+faultSuffix)
}

// copiedNamesIn is namesIn for a directory that only root can list. dir ends with a slash.
func copiedNamesIn(dir string) (names []string, err error) {
	copies, err := namesIn(os.Getenv(CopiesVariable))
	for _, name := range copies {
		original, _ := url.PathUnescape(strings.TrimSuffix(name, faultSuffix)) // empty for a foreign file
		below, isBelow := strings.CutPrefix(original, dir)
		if isBelow {
			first, _, _ := strings.Cut(below, "/")
			names = append(names, first)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}
