package node

import (
	"bufio"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/mailbox"
)

// upstreamNames gives webhooks the names of users on backends, and saves the names in a file. An
// event has only the ID of its account. Without the file, events after a restart would lack the
// user's name until the next login. Webhooks for selected users would not get such events.
type upstreamNames struct {
	names *webhook.Names
	path  string
	log   zerolog.Logger

	mu      sync.Mutex
	unsaved []byte // lines for the file; after an error they wait for the next login, or for close
	failing bool   // the last attempt to save them has failed
}

// A userName is one line of the file, as JSON. Later lines for an account replace earlier ones.
type userName struct {
	Account string `json:"account"`
	Name    string `json:"name"`
}

// openUpstreamNames adds the users that its file lists to names.
func openUpstreamNames(c *config.Config, names *webhook.Names, log zerolog.Logger) *upstreamNames {
	u := &upstreamNames{names: names, path: filepath.Join(eventQueueDir(c), "users"), log: log}
	err := u.read()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn().Err(err).Str("file", u.path).Msg("cannot read the names of users on backends")
	}
	return u
}

func (u *upstreamNames) read() error {
	file, err := os.Open(u.path)
	if err != nil {
		return err
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		var line userName
		_ = json.Unmarshal(lines.Bytes(), &line) // a line that is empty, or was cut off by a crash, has no account
		id, err := mailbox.ParseAccountID(line.Account)
		if err == nil {
			u.names.SetUser(id, line.Name)
		}
	}
	return lines.Err()
}

// set records the name of a user who has logged in.
func (u *upstreamNames) set(id mailbox.AccountID, name string) {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	isNew := u.names.SetUser(id, name)
	if isNew {
		line, _ := json.Marshal(userName{id.String(), name}) // strings cause no error
		u.unsaved = append(u.unsaved, '\n')                  // ends a line that a crash or a full disk may have cut off
		u.unsaved = append(u.unsaved, line...)
	}
	u.save()
}

// save appends the unsaved lines to the file. The caller holds mu.
func (u *upstreamNames) save() {
	if len(u.unsaved) == 0 {
		return
	}
	file, err := os.OpenFile(u.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err == nil {
		_, err = file.Write(u.unsaved)
		err = errors.Join(err, file.Close())
	}
	if err == nil {
		u.unsaved = nil
	} else if !u.failing {
		u.log.Warn().Err(err).Msg("cannot save the names of users on backends: after a restart, webhooks lack them until the next login")
	}
	u.failing = err != nil
}

func (u *upstreamNames) close() {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.save()
}
