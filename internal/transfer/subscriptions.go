package transfer

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// readSubscriptions reads the subscriptions file of Dovecot or Courier. It returns nil if there is
// none.
func readSubscriptions(path, into string, nested bool) ([]string, error) {
	file, err := os.Open(filepath.Join(path, subscriptionsFile))
	if errors.Is(err, fs.ErrNotExist) {
		file, err = os.Open(filepath.Join(path, courierFile))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	names, err := parseSubscriptions(file, nested)
	for i := range names {
		names[i] = below(into, names[i])
	}
	if into != "" && !slices.Contains(names, into) {
		names = append(names, into) // INBOX gets the name into, and needs no subscription in the source
	}
	return names, err
}

// parseSubscriptions reads the names of mailboxes, one in each line. The levels of a name are
// separated by ".", or by "/" in nested Maildirs. If the first line is "V\t2", they are separated
// by tabs.
func parseSubscriptions(r io.Reader, nested bool) ([]string, error) {
	names := []string{}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxIndexLine)
	version2 := false
	for lines.Scan() {
		line := lines.Text()
		var name string
		switch {
		case line == "V\t2":
			version2 = true
			continue
		case line == "":
			continue
		case version2:
			name = levelsToName(strings.Split(line, "\t"))
		case nested:
			name = levelsToName(strings.Split(line, "/"))
		case len(line) > len("INBOX.") && strings.EqualFold(line[:len("INBOX.")], "INBOX."):
			name = folderToName(line[len("INBOX."):]) // Courier writes this prefix
		default:
			name = folderToName(line)
		}
		if mailbox.CheckName(name) == nil && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, lines.Err()
}
