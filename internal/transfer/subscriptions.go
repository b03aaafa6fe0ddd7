package transfer

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// readSubscriptions reads the subscriptions file of Dovecot or Courier. It returns nil if there is
// none.
func (root sourceRoot) readSubscriptions(path, into string, nested bool, folders []Folder) ([]string, error) {
	file, err := root.open(filepath.Join(path, subscriptionsFile))
	if errors.Is(err, fs.ErrNotExist) {
		file, err = root.open(filepath.Join(path, courierFile))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	imported := make(map[string]bool, len(folders))
	for _, f := range folders {
		imported[f.Name] = true
	}
	names, err := parseSubscriptions(file, nested, func(name string) bool { return imported[below(into, name)] })
	for i := range names {
		names[i] = below(into, names[i])
	}
	if into != "" && !slices.Contains(names, into) {
		names = append(names, into) // INBOX gets the name into, and needs no subscription in the source
	}
	return names, err
}

// parseSubscriptions reads the names of mailboxes, one in each line. If a line has several possible
// meanings, it takes the first one that exists.
func parseSubscriptions(r io.Reader, nested bool, exists func(name string) bool) ([]string, error) {
	names := []string{}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxIndexLine)
	version2 := false
	for lines.Scan() {
		line := lines.Text()
		if line == "V\t2" {
			version2 = true
			continue
		}
		if line == "" {
			continue
		}
		possible := subscribedNames(line, version2, nested)
		name := possible[max(slices.IndexFunc(possible, exists), 0)]
		if mailbox.CheckName(name) == nil && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, lines.Err()
}

// subscribedNames returns the names that a line can stand for, beginning with the most likely one.
// Lines have the spelling of the directories: with escapes and "." between the levels in a Maildir++,
// and otherwise with "/". Version 2 of the file has tabs between the levels.
func subscribedNames(line string, version2, nested bool) []string {
	if version2 {
		asPath := levelsToName(strings.Split(line, "\t"))
		asMaildirPlus := folderToName(strings.ReplaceAll(line, "\t", "."))
		if nested || strings.Contains(line, ".") {
			return []string{asPath, asMaildirPlus}
		}
		return []string{asMaildirPlus, asPath}
	}
	asPath := levelsToName(strings.Split(line, "/"))
	asMaildirPlus := folderToName(line)
	const courierPrefix = "INBOX."
	switch {
	case nested:
		return []string{asPath, asMaildirPlus}
	case len(line) > len(courierPrefix) && strings.EqualFold(line[:len(courierPrefix)], courierPrefix):
		return []string{folderToName(line[len(courierPrefix):]), asMaildirPlus, asPath}
	}
	return []string{asMaildirPlus, asPath}
}
