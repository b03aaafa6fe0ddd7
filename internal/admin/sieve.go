package admin

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the operations that read Sieve scripts.

// UserScripts describe the scripts and the settings of one user.
type UserScripts struct {
	User        string              `json:"user"`
	Scripts     []ScriptInfo        `json:"scripts"`
	Forwardings filters.Forwardings `json:"forwardings"` // of the settings and the active script together
	Settings    filters.Settings    `json:"settings,omitzero"`
	Failure     *filters.Failure    `json:"failure,omitempty"`
}

// ScriptForwardings returns those of the active script and of the scripts that it includes.
func (u UserScripts) ScriptForwardings() filters.Forwardings {
	var all filters.Forwardings
	for _, script := range u.Scripts {
		all = all.With(script.Forwardings)
	}
	return all
}

// A ScriptInfo describes one script.
type ScriptInfo struct {
	Name   string `json:"name"`
	Size   int    `json:"size"` // in bytes
	Active bool   `json:"active"`
	// Forwardings are the script's own, if it is active, or included by the active one.
	Forwardings filters.Forwardings `json:"forwardings,omitzero"`
}

// ListScripts reports the users who have scripts or settings: all of them, or only User.
type ListScripts struct {
	User string `json:"user,omitempty"`
}

func (o ListScripts) each(ctx context.Context, s *Service, report func(UserScripts)) error {
	users, err := s.users(ctx, listOfName(o.User))
	if err != nil {
		return err
	}
	for _, u := range users {
		described, err := s.describeScripts(ctx, u)
		if mailbox.KindOf(err) == mailbox.NonExistent { // removed since the listing
			continue
		}
		if err != nil {
			return err
		}
		if len(described.Scripts) > 0 || !described.Settings.IsZero() {
			report(described)
		}
	}
	return nil
}

func (s *Service) describeScripts(ctx context.Context, u mailbox.User) (UserScripts, error) {
	scripts, err := filters.Read(ctx, s.Store, u.Account)
	if err != nil {
		return UserScripts{}, err
	}
	described := UserScripts{User: u.Name, Scripts: []ScriptInfo{}, Forwardings: scripts.Forwardings(), Settings: scripts.Settings}
	forwardings := scripts.ForwardingsByScript()
	for _, name := range scripts.Names() {
		info := ScriptInfo{Name: name, Size: len(scripts.Texts[name]), Active: name == scripts.Active, Forwardings: forwardings[name]}
		described.Scripts = append(described.Scripts, info)
	}
	if scripts.Active != "" || !scripts.Settings.IsZero() {
		described.Failure, err = scripts.LastFailure(ctx, s.Store, u.Account)
	}
	return described, err
}

// A ScriptSet has the scripts of one user. The texts are bytes, because JSON keeps only valid UTF-8.
type ScriptSet struct {
	Texts  map[string][]byte `json:"texts"` // by name
	Active string            `json:"active,omitempty"`
	// Settings are set only by GetScripts.
	Settings filters.Settings `json:"settings,omitzero"`
}

// NewScriptSet returns a set of these scripts.
func NewScriptSet(texts map[string]string, active string) ScriptSet {
	set := ScriptSet{Texts: make(map[string][]byte, len(texts)), Active: active}
	for name, text := range texts {
		set.Texts[name] = []byte(text)
	}
	return set
}

// Strings returns the texts by their names.
func (s ScriptSet) Strings() map[string]string {
	texts := make(map[string]string, len(s.Texts))
	for name, text := range s.Texts {
		texts[name] = string(text)
	}
	return texts
}

// GetScripts returns a user's scripts.
type GetScripts struct {
	User string `json:"-"`
}

func (o GetScripts) do(ctx context.Context, s *Service) (ScriptSet, error) {
	u, err := s.userByName(ctx, o.User)
	if err != nil {
		return ScriptSet{}, err
	}
	scripts, err := filters.Read(ctx, s.Store, u.Account)
	set := NewScriptSet(scripts.Texts, scripts.Active)
	set.Settings = scripts.Settings
	return set, err
}

// GetForwardings returns the ways in which a user's script and settings tell others about the user's mail.
// A name that the store lacks has none.
type GetForwardings struct {
	User string `json:"-"`
}

func (o GetForwardings) do(ctx context.Context, s *Service) (filters.Forwardings, error) {
	u, err := s.user(ctx, o.User)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return filters.Forwardings{}, nil
	}
	if err != nil {
		return filters.Forwardings{}, err
	}
	scripts, err := filters.Read(ctx, s.Store, u.Account)
	return scripts.Forwardings(), err
}

// Simulate reports what Deliver would do with the same arguments. It changes and sends nothing.
func (s *Service) Simulate(ctx context.Context, to, from string, r io.Reader) (report filters.Report, err error) {
	if s.server == nil {
		if s.onlyBackendsServe(to) { // a failed search for their server would count as deferred mail
			return report, &mailbox.Error{Kind: mailbox.Cannot, Op: "test", Text: "a backend keeps and filters the mail of " + to}
		}
		return s.Delivery.Simulate(ctx, to, from, r)
	}
	query := url.Values{"to": {to}, "from": {from}}
	resp, err := s.server.do(ctx, "POST", "/v1/sieve/test?"+query.Encode(), "message/rfc822", r)
	if err != nil {
		return report, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(resp.Body).Decode(&report)
	return report, err
}

// onlyBackendsServe reports whether each name that an address can mean is routed to a backend.
func (s *Service) onlyBackendsServe(address string) bool {
	candidates, err := s.Names.Recipients(address)
	if err != nil || s.LoginRoute == nil {
		return false
	}
	return !slices.ContainsFunc(candidates, func(c auth.Recipient) bool { return s.LoginRoute(c.Name).Upstream == "" })
}

func serveSimulate(s *Service, _ *handler, w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	report, err := s.Simulate(r.Context(), query.Get("to"), query.Get("from"), r.Body)
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(report) // fails only if the client has gone
}
