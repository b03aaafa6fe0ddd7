package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/sieve"
)

// This file copies Sieve scripts into the store, and checks for them on a backend. A failure is a
// warning, and stops no migration.

const (
	sieveTimeout = 5 * time.Second
	// maxSieveFailures is the number of failures in a row after which a server is no longer asked. Each one
	// costs time, and refused logins make a server delay or ban the node.
	maxSieveFailures = 3
)

// findScript notes the user's active script at the source, and whether the scripts will be copied.
func (r *run) findScript(ctx context.Context) {
	name, err := r.activeScript(ctx, r.plan.Source, r.source)
	switch {
	case errors.Is(err, proxy.ErrNoManageSieve):
	case err != nil:
		r.noteSieve("the source cannot be checked for an active Sieve script: %v", err)
	default:
		r.script = name
		r.result.CopiesScripts = r.plan.Target.IsLocal()
	}
}

// checkSettings notes a vacation reply or forwarding in the store, which no backend takes over.
func (r *run) checkSettings(ctx context.Context) {
	if !r.plan.Source.IsLocal() {
		return
	}
	scripts, _ := r.Server.Do(ctx, admin.GetScripts{User: r.plan.User}) // findScript has noted an error
	if scripts.Settings.Vacation.IsPending() {
		r.noteSieve("the user's vacation reply ends with the switch: set it again at the target")
	}
	to := scripts.Settings.Forwarding.To
	if len(to) > 0 {
		r.noteSieve("the user's forwarding to %s ends with the switch: set it again at the target", strings.Join(to, ", "))
	}
}

// endSettings follows the switch. Otherwise an old forwarding would return if the user came back to the store.
func (r *run) endSettings(ctx context.Context) {
	if !r.plan.Source.IsLocal() {
		return
	}
	scripts, _ := r.Server.Do(ctx, admin.GetScripts{User: r.plan.User}) // findScript has noted an error
	if scripts.Settings.IsZero() {
		return
	}
	_, vacationErr := r.Server.Do(ctx, admin.SetVacation{User: r.plan.User})
	_, forwardingErr := r.Server.Do(ctx, admin.SetForwarding{User: r.plan.User})
	err := cmp.Or(vacationErr, forwardingErr)
	if err != nil {
		r.noteSieve("the store keeps the user's vacation reply and forwarding: %v", err)
	}
}

// tryScripts is copyScripts for a dry run.
func (r *run) tryScripts(ctx context.Context) {
	texts, active := r.sourceScripts(ctx)
	scripts := filters.Scripts{Texts: texts, Active: active}
	err := scripts.CheckActive(r.Config.Sieve.SMTP != "")
	if err != nil {
		r.noteSieve("the active Sieve script would not work here: %v", err)
	}
	for _, warning := range scripts.Warnings() {
		r.noteSieve("%s", warning)
	}
	for _, box := range scripts.Mailboxes() {
		i := slices.IndexFunc(r.result.Renamed, func(rename Rename) bool { return rename.From == box.Name })
		if i >= 0 && !slices.Contains(filters.Spellings(box.Name), r.result.Renamed[i].To) {
			r.noteSieve("the active Sieve script files into %q, which becomes %q: change the script after the switch", box.Name, r.result.Renamed[i].To)
		}
	}
}

// copyScripts runs directly before the switch: the user can no longer edit scripts, and no mail has
// yet been delivered without them.
func (r *run) copyScripts(ctx context.Context) {
	texts, active := r.sourceScripts(ctx)
	if len(texts) == 0 {
		return
	}
	warnings, err := r.Server.Do(ctx, admin.AdoptScripts{User: r.plan.User, Scripts: admin.NewScriptSet(texts, active)})
	if err != nil {
		r.noteSieve(scriptsNotCopied, err)
	}
	for _, warning := range warnings {
		r.noteSieve("%s", warning)
	}
}

const scriptsNotCopied = "the Sieve scripts cannot be copied, so their filters and forwarding end with the switch: %v"

// sourceScripts returns the scripts that the store is to get, and notes the others.
func (r *run) sourceScripts(ctx context.Context) (texts map[string]string, active string) {
	if !r.result.CopiesScripts {
		return nil, ""
	}
	scripts, err := r.readScripts(ctx, r.plan.Source, r.source, sieve.MaxScriptSize)
	if err != nil {
		r.noteSieve(scriptsNotCopied, err)
		return nil, ""
	}
	for _, name := range scripts.TooLarge {
		r.noteSieve("the Sieve script %q is left out, because it is larger than %d KiB", name, sieve.MaxScriptSize>>10)
	}
	for _, name := range slices.Sorted(maps.Keys(scripts.Texts)) {
		if err := filters.CheckName(name); err != nil {
			r.noteSieve("a Sieve script is left out: %v", err)
			delete(scripts.Texts, name)
		}
	}
	if _, isCopied := scripts.Texts[scripts.Active]; !isCopied && scripts.Active != "" {
		r.noteSieve("%q is the active script, so its filters and forwarding end with the switch", scripts.Active)
		return scripts.Texts, ""
	}
	return scripts.Texts, scripts.Active
}

// checkScript reports the script if a backend lacks it. It runs after the pause, because the copier
// may bring the script along.
func (r *run) checkScript(ctx context.Context) {
	if r.script == "" || r.plan.Target.IsLocal() {
		return
	}
	name, err := r.activeScript(ctx, r.plan.Target, r.target)
	switch {
	case err != nil && !errors.Is(err, proxy.ErrNoManageSieve):
		r.noteSieve("the Sieve script %q is active at the source, and the target cannot be checked: %v", r.script, err)
	case name != r.script:
		r.noteSieve("the Sieve script %q is active at the source, but not at the target: "+
			"copy it, or its filters and forwarding end with the switch", r.script)
	}
}

// noteSieve adds a warning to the result.
func (r *run) noteSieve(format string, args ...any) {
	if r.result.Sieve != "" {
		r.result.Sieve += "; "
	}
	r.result.Sieve += fmt.Sprintf(format, args...)
}

// activeScript returns the name of the active script on one side, or "".
func (r *run) activeScript(ctx context.Context, side placement.Side, a account) (string, error) {
	if side.IsLocal() {
		scripts, err := r.Server.Do(ctx, admin.GetScripts{User: r.plan.User})
		return scripts.Active, err
	}
	scripts, err := r.readScripts(ctx, side, a, 0)
	return scripts.Active, err
}

// readScripts asks a backend; see passthrough.ReadScripts.
func (r *run) readScripts(ctx context.Context, side placement.Side, a account, maxSize int64) (passthrough.Scripts, error) {
	if err := r.sieveFailures.lasting(side.Address); err != nil {
		return passthrough.Scripts{}, err
	}
	login := r.Master.Auth(r.plan.User)
	if a.remote != nil {
		login = a.remote.Auth
	}
	scripts, err := proxy.ReadScripts(ctx, r.Config, side, login, maxSize, sieveTimeout)
	if !errors.Is(err, proxy.ErrNoManageSieve) {
		r.sieveFailures.record(side.Address, err)
	}
	return scripts, err
}

// sieveFailures has the errors of each server since its last success. The zero value is empty.
type sieveFailures struct {
	mu       sync.Mutex
	byServer map[string][]error
}

// lasting returns an error if a server should no longer be asked.
func (f *sieveFailures) lasting(server string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	failures := f.byServer[server]
	if len(failures) < maxSieveFailures {
		return nil
	}
	return fmt.Errorf("ManageSieve has failed for earlier users: %w", failures[0])
}

func (f *sieveFailures) record(server string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.byServer, server)
		return
	}
	if f.byServer == nil {
		f.byServer = make(map[string][]error)
	}
	f.byServer[server] = append(f.byServer[server], err)
}
