package transfer

import (
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// maxFolderName is the length of the longest name of a directory, in bytes.
const maxFolderName = 255

// exportedNames returns the name that each mailbox has in an export. It differs from the mailbox's
// own name only if that is too long for a directory.
func exportedNames(infos []mailstore.Info) map[string]string {
	taken := make(map[string]bool, len(infos))
	for _, info := range infos {
		taken[info.Name] = true
	}
	names := make(map[string]string, len(infos))
	for _, info := range infos {
		name := info.Name
		if len(nameToFolder(name)) > maxFolderName {
			name = shortenName(name, taken)
			taken[name] = true
		}
		names[info.Name] = name
	}
	return names
}

// shortenName returns the beginning of a name with a checksum of the whole name. The result is not
// taken, as it would be after the import of an earlier export.
func shortenName(name string, taken map[string]bool) string {
	sum := crc32.ChecksumIEEE([]byte(name))
	kept := []rune(name)
	kept = kept[:min(len(kept), maxFolderName)]
	for {
		short := fmt.Sprintf("%s %08x", strings.TrimSuffix(string(kept), mailbox.Delimiter), sum)
		switch {
		case len(nameToFolder(short)) > maxFolderName:
			kept = kept[:len(kept)-1]
		case taken[short]:
			sum++
		default:
			return short
		}
	}
}
