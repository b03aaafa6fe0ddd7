package certificates

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/starling-mail/starling/internal/base/filewatch"
	"github.com/starling-mail/starling/internal/config"
)

// maxHashedPairs is the largest number of pairs whose content each poll reads.
const maxHashedPairs = 10

// Inspect returns a fingerprint that changes with the files of tls.certificates, and their number.
func Inspect(c *config.Config) (filewatch.Fingerprint, int) {
	pairs, unreadable := findPairs(c)
	state := sha256.New()
	fmt.Fprintln(state, len(unreadable))
	describeFile(state, os.Getenv(CopiesVariable)) // changes with each copy
	for i, p := range pairs {
		if i < maxHashedPairs && p.isListed() && !isPipe(p.Cert) && !isPipe(p.Key) {
			files := readablePair(p.Certificate)
			fmt.Fprintln(state, filewatch.Sum(files.Cert, files.Key))
			continue
		}
		describeFile(state, p.Cert)
		describeFile(state, p.Key)
	}
	return filewatch.Fingerprint(state.Sum(nil)), 2 * len(pairs)
}

// describeFile writes the attributes that change if a file is written, replaced or made readable.
func describeFile(w io.Writer, path string) {
	info, err := os.Stat(path)
	if err != nil {
		fmt.Fprintln(w, err)
		return
	}
	if info.Mode()&fs.ModeNamedPipe != 0 { // each load changes its time
		fmt.Fprintln(w, path)
		return
	}
	stat := info.Sys().(*syscall.Stat_t)
	fmt.Fprintln(w, path, info.Size(), info.ModTime().UnixNano(), stat.Ino, stat.Mode, stat.Uid, stat.Gid)
}
