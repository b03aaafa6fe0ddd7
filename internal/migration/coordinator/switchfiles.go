package coordinator

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
)

// A backup job for 0.7.0 saves the directory migrations, but not migrations.jsonl. After a restore,
// the files in this directory are the only sign that users were switched.

func (a *Audit) switchFolder() string {
	return filepath.Join(a.o.Config().Server.DataDir, migrationplan.Folder)
}

// checkSwitchFiles finds the users who are served at the source of a switch that only a file tells of.
func (a *Audit) checkSwitchFiles(ctx context.Context) (findings []disagreement) {
	entries, _ := os.ReadDir(a.switchFolder()) // most nodes have no such directory
	earlier := a.earlier(true)
	storeUsers := sync.OnceValue(func() map[string]string { return a.storeUsersByFile(ctx) })
	failures := 0
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != migrationplan.SwitchExtension || ctx.Err() != nil {
			continue
		}
		file, err := readSwitchFile(filepath.Join(a.switchFolder(), entry.Name()))
		if err != nil { // the command reports a damaged file when it needs it
			continue
		}
		user := a.userOfFile(entry.Name(), file, storeUsers)
		if user == "" {
			continue
		}
		decided := a.o.Director.LastDecided(user)
		if !a.onlyFileKnows(user, file) {
			continue
		}
		if failures >= maxLookupFailures {
			findings = append(findings, earlier[user]...)
			continue
		}
		atSource, err := a.o.Proxy.LeadsTo(ctx, user, file.Source.Name)
		if err != nil {
			failures++
			findings = append(findings, earlier[user]...)
		}
		if atSource {
			findings = append(findings, disagreement{user, decided, placePair{served: file.Source.Name, other: file.Target, byFile: true}})
		}
	}
	return findings
}

// onlyFileKnows reports whether the node knows nothing else of the switch in a file.
func (a *Audit) onlyFileKnows(user string, file migrationplan.SwitchFile) bool {
	decidedLater := a.o.Director.LastDecided(user).After(file.Written)
	return !decidedLater && !a.o.Director.PlacementOf(user).Migration.Unfinished()
}

// hasUnrecordedSwitch reports whether a user may have been switched, although no record says so.
func (a *Audit) hasUnrecordedSwitch(user string) bool {
	file, err := readSwitchFile(filepath.Join(a.switchFolder(), migrationplan.FileName(user, migrationplan.SwitchExtension)))
	return err == nil && a.onlyFileKnows(user, file)
}

// sourceInSwitchFile returns the source of a user's switch to a target according to this node's file, or "".
func (a *Audit) sourceInSwitchFile(user, target string) string {
	file, err := readSwitchFile(filepath.Join(a.switchFolder(), migrationplan.FileName(user, migrationplan.SwitchExtension)))
	if err != nil || file.Target != target {
		return ""
	}
	return file.Source.Name
}

func readSwitchFile(path string) (file migrationplan.SwitchFile, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return file, err
	}
	err = json.Unmarshal(text, &file)
	return file, err
}

// userOfFile returns the user whose name has given a file its name, or "". Files of releases up to 0.8.0
// have only the name at the source.
func (a *Audit) userOfFile(name string, file migrationplan.SwitchFile, storeUsers func() map[string]string) string {
	candidates := []string{file.User, file.Source.LoginName}
	for _, u := range a.o.Config().Upstreams {
		for _, pattern := range u.Users {
			if _, domain, hasDomain := strings.Cut(pattern, "@"); hasDomain && u.StripDomain && file.User == "" {
				candidates = append(candidates, file.Source.LoginName+"@"+domain)
			}
		}
	}
	for _, candidate := range candidates {
		user, err := a.o.Names.Normalize(candidate)
		if err == nil && migrationplan.FileName(user, migrationplan.SwitchExtension) == name {
			return user
		}
	}
	return storeUsers()[name]
}

// storeUsersByFile returns the users of the built-in store, by the names that their files would have.
func (a *Audit) storeUsersByFile(ctx context.Context) map[string]string {
	users, _ := a.o.Store.UserList(ctx) // the status reports a store that fails
	byFile := make(map[string]string, len(users))
	for _, u := range users {
		byFile[migrationplan.FileName(u.Name, migrationplan.SwitchExtension)] = u.Name
	}
	return byFile
}

// DismissSwitchFiles records for good that the configuration decides on the users who have a file, but no
// record. A withdrawn move would be forgotten after a while.
func (a *Audit) DismissSwitchFiles(ctx context.Context, users []string) error {
	var withFile []string
	for _, user := range users {
		_, err := os.Stat(filepath.Join(a.switchFolder(), migrationplan.FileName(user, migrationplan.SwitchExtension)))
		if err == nil && a.o.Director.PlacementOf(user).User == "" {
			withFile = append(withFile, user)
		}
	}
	if len(withFile) == 0 {
		return nil
	}
	_, err := a.o.Director.Drop(ctx, withFile)
	return err
}
