package transfer

import (
	"encoding/xml"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/emersion/go-imap/v2"
)

// An emlxEnd is the data that Apple Mail appends to a message.
type emlxEnd struct {
	flags    []imap.Flag
	received time.Time
}

// emlxFlags lists those bits of the property "flags" that mean an IMAP flag.
var emlxFlags = []struct {
	bit  uint
	flag imap.Flag
}{
	{0, imap.FlagSeen}, {1, imap.FlagDeleted}, {2, imap.FlagAnswered}, {4, imap.FlagFlagged}, {6, imap.FlagDraft},
	{8, imap.FlagForwarded}, {24, imap.FlagJunk}, {25, imap.FlagNotJunk},
}

// maxPlist is the largest number of bytes that are read from a property list.
const maxPlist = 1 << 20

// readEmlxEnd reads the property list after a message. The list may be missing.
func readEmlxEnd(r io.Reader) (end emlxEnd, err error) {
	decoder := xml.NewDecoder(io.LimitReader(r, maxPlist))
	key, depth := "", 0
	for {
		token, err := decoder.Token()
		if err == io.EOF {
			return end, nil
		}
		if err != nil {
			return end, fmt.Errorf("property list: %w", err)
		}
		start, ok := token.(xml.StartElement)
		if _, ended := token.(xml.EndElement); ended {
			depth-- // DecodeElement consumes all others: only plist, dict and array end here
		}
		if !ok {
			continue
		}
		switch start.Name.Local {
		case "plist", "dict", "array":
			depth++
			continue
		}
		var value string
		if err := decoder.DecodeElement(&value, &start); err != nil {
			return end, fmt.Errorf("property list: %w", err)
		}
		if start.Name.Local == "key" {
			key = value
			continue
		}
		if depth != 2 { // belongs to a nested dictionary
			continue
		}
		switch key {
		case "flags":
			bits, err := strconv.ParseUint(value, 10, 64)
			if err != nil {
				return end, fmt.Errorf("flags in the property list: %w", err)
			}
			for _, f := range emlxFlags {
				if bits>>f.bit&1 != 0 {
					end.flags = append(end.flags, f.flag)
				}
			}
		case "date-received":
			if seconds, err := strconv.ParseFloat(value, 64); err == nil && seconds > 0 && seconds < 1<<40 {
				end.received = time.Unix(int64(seconds), 0)
			}
		}
	}
}
