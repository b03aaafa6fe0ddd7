package transfer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// A uidList has the UIDs of a Maildir, as in its dovecot-uidlist file.
type uidList struct {
	Validity uint32
	Next     imap.UID
	UIDs     map[string]imap.UID // by file name up to the ":"
}

// Limits for the index files of a Maildir.
const (
	maxIndexLine = 4096
	maxUIDs      = 10_000_000
)

// readUIDList reads a dovecot-uidlist of version 1 or 3:
//
//	3 V1275660208 N25022 G3085f01b7f11094c501100008c4a11c1
//	25006 W1394 :1276528487.M364837P9451.kurkku,S=1355:2,S
//
// It ignores invalid lines. The messages in such lines get new UIDs.
func readUIDList(r io.Reader) (*uidList, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxIndexLine)
	if !lines.Scan() {
		return nil, errors.Join(errors.New("it has no header"), lines.Err())
	}
	list, version, err := uidListHeader(lines.Text())
	if err != nil {
		return nil, err
	}
	for lines.Scan() {
		number, rest, _ := strings.Cut(lines.Text(), " ")
		n, err := strconv.ParseUint(number, 10, 32)
		if err != nil || n == 0 {
			continue
		}
		if version == 3 { // other fields, which begin with a letter, may precede the name
			_, rest, _ = strings.Cut(" "+rest, " :")
		}
		name, _, _ := strings.Cut(rest, ":")
		if name == "" {
			continue
		}
		if len(list.UIDs) >= maxUIDs {
			return nil, fmt.Errorf("it has more than %d messages", maxUIDs)
		}
		// If a message has several lines, use the last one.
		list.UIDs[name] = imap.UID(n)
		if uint64(list.Next) <= n && n < 1<<32-1 {
			list.Next = imap.UID(n + 1)
		}
	}
	return list, lines.Err()
}

func uidListHeader(line string) (*uidList, int, error) {
	list := &uidList{UIDs: make(map[string]imap.UID)}
	fields := strings.Fields(line)
	var version int
	var validity, next string
	switch {
	case len(fields) == 3 && fields[0] == "1":
		version, validity, next = 1, fields[1], fields[2]
	case len(fields) >= 1 && fields[0] == "3":
		version = 3
		for _, f := range fields[1:] {
			switch f[0] {
			case 'V':
				validity = f[1:]
			case 'N':
				next = f[1:]
			}
		}
	default:
		return nil, 0, fmt.Errorf("it has an unknown header: %q", line)
	}
	v, err := strconv.ParseUint(validity, 10, 32)
	n, err2 := strconv.ParseUint(next, 10, 32)
	if err != nil || err2 != nil || v == 0 || n == 0 {
		return nil, 0, fmt.Errorf("it has no UIDVALIDITY or no next UID: %q", line)
	}
	list.Validity, list.Next = uint32(v), imap.UID(n)
	return list, version, nil
}
