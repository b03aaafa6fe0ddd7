package main

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
)

// maxFileName is the length of the longest name of a directory, in bytes.
const maxFileName = 255

// fileName turns the name of a user or mailbox into the name of one directory. If that would be too
// long, it has the beginning of the name and a hash of the whole.
func fileName(name string) (file string, shortened bool) {
	file = url.PathEscape(name)
	if rest, ok := strings.CutPrefix(file, "."); ok { // such as ".."
		file = "%2E" + rest
	}
	if len(file) <= maxFileName {
		return file, false
	}
	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("-%x", sum[:8])
	return file[:maxFileName-len(suffix)] + suffix, true
}

// warnOfShortenedNames names the directories whose names are shortened, each once.
func (a *app) warnOfShortenedNames(list []foundMail) {
	seen := map[string]bool{}
	for _, x := range list {
		for _, name := range []string{x.user, x.mailbox} {
			file, shortened := fileName(name)
			if shortened && !seen[name] {
				seen[name] = true
				fmt.Fprintf(a.stderr, "warning: %s: the name is too long for a directory, and is shortened to %s\n", display.Printable(name), file)
			}
		}
	}
}
