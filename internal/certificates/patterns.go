package certificates

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/starling-mail/starling/internal/config"
)

// A foundPair is an entry of tls.certificates, or a match of an entry that is a pattern.
type foundPair struct {
	config.Certificate
	entry   int                // index in tls.certificates
	pattern config.Certificate // zero for a listed pair
}

func (p foundPair) isListed() bool { return p.pattern == config.Certificate{} }

// setting returns the key in the configuration.
func (p foundPair) setting() string { return fmt.Sprintf("tls.certificates[%d]", p.entry) }

// A faultyPair is a pair that cannot be loaded, or a pattern whose directory cannot be read.
type faultyPair struct {
	foundPair
	err error // begins with the setting
}

// isFalseMatch reports whether a pattern has matched files that were never meant as a pair. acme.sh
// needs two patterns, which overlap, and lego keeps the issuer's certificate beside the server's. inUse
// has the usable pairs by the files of their certificates.
func (f faultyPair) isFalseMatch(inUse map[string]config.Certificate) bool {
	if f.isListed() {
		return false
	}
	if used, ok := inUse[f.Cert]; ok {
		return used.Key != f.Key
	}
	return errors.Is(f.err, errOnlyCAs)
}

// findPairs returns the listed pairs in their order, and then the matches of patterns: a customer's
// certificate may name any host, so it must not take precedence.
func findPairs(c *config.Config) (pairs []foundPair, unreadable []faultyPair) {
	var matches []foundPair
	for i, entry := range c.TLS.Certificates {
		if len(c.ACME.Domains) > 0 && entry.Cert == ACMEFile(c) && isMissing(entry.Cert) {
			continue // the first start creates it
		}
		if !isPattern(entry.Cert) {
			pairs = append(pairs, foundPair{Certificate: entry, entry: i})
			continue
		}
		found, err := expandPattern(entry)
		if err != nil {
			pattern := foundPair{Certificate: entry, entry: i, pattern: entry}
			unreadable = append(unreadable, faultyPair{pattern, atKey(pattern.setting()+".cert", err)})
		}
		for _, match := range found {
			matches = append(matches, foundPair{Certificate: match, entry: i, pattern: entry})
		}
	}

	seen := make(map[config.Certificate]bool)
	isRepeated := func(p foundPair) bool {
		repeated := seen[p.Certificate]
		seen[p.Certificate] = true
		return repeated
	}
	return slices.DeleteFunc(append(pairs, matches...), isRepeated), unreadable
}

// isPattern tells a pattern from the file of a wildcard certificate, whose name may have a "*" too.
func isPattern(path string) bool {
	if !strings.Contains(path, "*") {
		return false
	}
	_, err := os.Lstat(path)
	return err != nil && !readable(copyPath(path))
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// expandPattern returns the pairs whose certificate file exists, in alphabetical order. Each "*" in
// both paths stands for the same text, which never begins with a dot.
func expandPattern(pattern config.Certificate) ([]config.Certificate, error) {
	before, after, _ := strings.Cut(pattern.Cert, "*")
	dir, prefix := filepath.Split(before)
	suffix, _, _ := strings.Cut(after, "/")
	names, err := namesIn(dir)
	onlyCopies := errors.Is(err, fs.ErrPermission) && os.Getenv(CopiesVariable) != ""
	if onlyCopies {
		names, err = copiedNamesIn(dir)
	}
	if err != nil {
		return nil, err
	}

	var pairs []config.Certificate
	isKey := make(map[string]bool) // "*.pem" also matches the keys in "*-key.pem"
	for _, name := range names {
		rest, hasPrefix := strings.CutPrefix(name, prefix)
		text, hasSuffix := strings.CutSuffix(rest, suffix)
		if !hasPrefix || !hasSuffix || text == "" || strings.HasPrefix(text, ".") {
			continue
		}
		pair := config.Certificate{
			Cert: strings.ReplaceAll(pattern.Cert, "*", text),
			Key:  strings.ReplaceAll(pattern.Key, "*", text),
		}
		if isMissing(pair.Cert) || onlyCopies && !wasCopied(pair.Cert) {
			continue
		}
		pairs = append(pairs, pair)
		if pair.Key != pair.Cert {
			isKey[pair.Key] = true
		}
	}
	return slices.DeleteFunc(pairs, func(p config.Certificate) bool { return isKey[p.Cert] }), nil
}

// namesIn returns the sorted names in a directory.
func namesIn(dir string) ([]string, error) {
	entries, err := os.ReadDir(filepath.Clean(dir))
	names := make([]string, len(entries))
	for i, entry := range entries {
		names[i] = entry.Name()
	}
	return names, err
}

// emptyPatternWarnings names the patterns without a match, which may be misspelled.
func emptyPatternWarnings(c *config.Config) (list []string) {
	for i, entry := range c.TLS.Certificates {
		if !isPattern(entry.Cert) {
			continue
		}
		found, err := expandPattern(entry)
		if err == nil && len(found) == 0 {
			list = append(list, fmt.Sprintf("tls.certificates[%d].cert: no file matches %s", i, entry.Cert))
		}
	}
	return list
}

// ACMEFile returns this node's copy of the certificate that Starling gets itself.
func ACMEFile(c *config.Config) string { return filepath.Join(c.Server.DataDir, config.ACMEFile) }
