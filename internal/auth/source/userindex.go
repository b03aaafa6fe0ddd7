package source

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/starling-mail/starling/internal/auth"
)

// A packedUser is an auth.ListedUser in a quarter of its memory. A node holds all users of a file, and twice
// as many while it reads the file again.
type packedUser struct {
	encoded string // without the fault; empty if the user has only that
	fault   error
}

func (p *packedUser) unpack() (u auth.ListedUser, err error) {
	if p.encoded != "" {
		err = msgpack.Unmarshal([]byte(p.encoded), &u)
	}
	u.Fault = p.fault
	return u, err
}

// maxFaults is the largest number of faults that are logged for one version of the file.
const maxFaults = 20

// A userIndex collects the users of a file by all of their names.
type userIndex struct {
	names *auth.Normalizer
	users map[string]*packedUser // by normalised name and alias

	hasPasswords bool // any user has one

	buffer  bytes.Buffer
	encoder *msgpack.Encoder // writes to buffer

	faults     []error // the first maxFaults that concern only some users
	moreFaults int
}

func newUserIndex(names *auth.Normalizer) *userIndex {
	x := &userIndex{names: names, users: make(map[string]*packedUser)}
	x.encoder = msgpack.NewEncoder(&x.buffer)
	x.encoder.UseArrayEncodedStructs(true)
	return x
}

func (x *userIndex) add(u auth.ListedUser) {
	x.hasPasswords = x.hasPasswords || u.Secret != auth.Secret{}
	packed := x.pack(u)
	if packed.fault != nil {
		x.note(packed.fault)
	}
	for _, name := range append([]string{u.Name}, u.Aliases...) {
		key, err := x.names.Normalize(name)
		if err != nil {
			x.note(fmt.Errorf("the user name %q cannot be used: %w", name, err))
			continue
		}
		entry := packed
		if other := x.users[key]; other != nil && other != packed { // its mail could reach the wrong user
			entry = &packedUser{fault: fmt.Errorf("the name %s occurs twice", key)}
			x.note(entry.fault)
		}
		x.users[strings.Clone(key)] = entry // a part of the file's text would keep all of it in memory
	}
}

func (x *userIndex) pack(u auth.ListedUser) *packedUser {
	fault := u.Fault
	u.Fault = nil
	x.buffer.Reset()
	if err := x.encoder.Encode(&u); err != nil {
		return &packedUser{fault: err}
	}
	return &packedUser{encoded: x.buffer.String(), fault: fault}
}

func (x *userIndex) note(fault error) {
	if len(x.faults) == maxFaults {
		x.moreFaults++
		return
	}
	x.faults = append(x.faults, fault)
}

// fault returns the faults that concern only some users, or nil.
func (x *userIndex) fault() error {
	if x.moreFaults > 0 {
		return errors.Join(append(x.faults, fmt.Errorf("and %d more faults", x.moreFaults))...)
	}
	return errors.Join(x.faults...)
}
