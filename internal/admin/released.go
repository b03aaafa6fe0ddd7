package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// Programs written for released versions use these interfaces, which Service and Client implement.
//
// Deprecated: use Do and Each. The methods name the operations.
type (
	Control interface {
		Keyring
		Users(ctx context.Context) ([]User, error)
		AddUser(ctx context.Context, u NewUser) (User, error)
		SetPassword(ctx context.Context, user, password string) error
		SetDisabled(ctx context.Context, user string, disabled bool) error
		SetAliases(ctx context.Context, user string, aliases []string) error
		RemoveUser(ctx context.Context, user string) error
		Quota(ctx context.Context, user string) (mailbox.Quota, error)
		SetQuota(ctx context.Context, user string, l *mailbox.QuotaLimits) error
		Recount(ctx context.Context, users []string, mend bool, report func(quota.Recounted)) (quota.Summary, error)
		Deliver(ctx context.Context, to, from string, r io.Reader) error
		Check(ctx context.Context, o mailstore.CheckOptions, report func(mailstore.Finding)) error
		Backup(ctx context.Context, folder string) error
		Cluster(ctx context.Context) (Cluster, error)
		DrainDefaults(ctx context.Context) (Drain, error)
		Drain(ctx context.Context, d Drain, report func(DrainStep)) error
		Admit(ctx context.Context) error
		Leave(ctx context.Context, d Drain, report func(DrainStep)) error
		MoveAccount(ctx context.Context, user, to string, report func(mailstore.MoveReport)) error
		ShardOf(ctx context.Context, user string) (string, error)
		Mail(ctx context.Context, user string) (transfer.Store, error)
		Close() error
	}
	Accounts interface {
		RenameUser(ctx context.Context, user string, to Renaming) (auth.Renamed, error)
		RenameDomain(ctx context.Context, domain string, to Renaming) ([]auth.Renamed, error)
		RemovedUsers(ctx context.Context) ([]RemovedUser, error)
		RestoreUser(ctx context.Context, user, as string) (User, error)
		DeleteRemoved(ctx context.Context, user string) error
	}
	AppPasswords interface {
		AppPasswords(ctx context.Context, user string) ([]mailbox.AppPassword, error)
		AddAppPassword(ctx context.Context, user string, p mailbox.AppPassword) (password string, err error)
		RevokeAppPassword(ctx context.Context, user, name string) error
		RemovePassword(ctx context.Context, user string) error
	}
	Backups interface {
		BackUp(ctx context.Context, folder string, keep int) (mailstore.Backup, error)
		BackupChecked(ctx context.Context, folder string, damaged bool) error
		RestoreUserFrom(ctx context.Context, folder string, at time.Time, user, as string) (User, error)
	}
	EventGroups interface {
		EventGroups(ctx context.Context, report func(EventGroup)) error
		ChangeEventGroup(ctx context.Context, group string, c mailstore.GroupChange) error
		RemoveEventGroup(ctx context.Context, group string) error
		DeadEvents(ctx context.Context, group string, limit int, report func(DeadEvent)) error
		DeadEvent(ctx context.Context, id string) (DeadEvent, error)
		RedeliverDead(ctx context.Context, d DeadChoice) (int, error)
		RemoveDead(ctx context.Context, d DeadChoice) (int, error)
	}
	SearchIndex interface {
		Index(ctx context.Context, w IndexWork, report func(IndexReport)) error
	}
	SharedQuotas interface {
		SharedQuotas(ctx context.Context) ([]mailbox.SharedQuota, error)
		SetSharedQuota(ctx context.Context, name string, c SharedQuotaChange) error
		RemoveSharedQuota(ctx context.Context, name string) error
	}
	Sharing interface {
		Rights(ctx context.Context, user string) ([]MailboxRights, error)
		ChangeRights(ctx context.Context, user string, c RightsChange) error
		Groups(ctx context.Context) ([]UserGroup, error)
		ChangeMembers(ctx context.Context, group string, c MembersChange) error
		CreateShared(ctx context.Context, domain, name string) error
		PrivateSeen(ctx context.Context, user, mailbox string, set *bool) (bool, error)
	}
	UserLists interface {
		ImportUsers(ctx context.Context, users []auth.ListedUser, existing auth.Existing, dry bool) ([]auth.Listing, error)
		ExportUsers(ctx context.Context, emit func(auth.ListedUser) bool) error
		SetPasswordHash(ctx context.Context, user, hash string) error
	}
)

// MailWorks finds and changes messages. Service and Client implement it.
type MailWorks interface {
	WorkOnMail(ctx context.Context, w MailWork, report func(MailReport)) error
	Message(ctx context.Context, box string, uid imap.UID) (io.ReadCloser, error)
}

var _ interface {
	Control
	Accounts
	AppPasswords
	Backups
	Connections
	EventGroups
	MailWorks
	SearchIndex
	SharedQuotas
	Sharing
	UserLists
} = (*Client)(nil)

// change carries out an operation without an answer.
func change(ctx context.Context, s *Service, o Operation[None]) error {
	_, err := Do(ctx, s, o)
	return err
}

// Deprecated: Use [Do] with [ListUsers].
func (s *Service) Users(ctx context.Context) ([]User, error) { return Do(ctx, s, ListUsers{}) }

// Deprecated: Use [Do] with [NewUser].
func (s *Service) AddUser(ctx context.Context, u NewUser) (User, error) { return Do(ctx, s, u) }

// Deprecated: Use [Do] with [SetPassword].
func (s *Service) SetPassword(ctx context.Context, user, password string) error {
	return change(ctx, s, SetPassword{user, password})
}

// Deprecated: Use [Do] with [SetPasswordHash].
func (s *Service) SetPasswordHash(ctx context.Context, user, hash string) error {
	return change(ctx, s, SetPasswordHash{user, hash})
}

// Deprecated: Use [Do] with [RemovePassword].
func (s *Service) RemovePassword(ctx context.Context, user string) error {
	return change(ctx, s, RemovePassword{user})
}

// Deprecated: Use [Do] with [SetDisabled].
func (s *Service) SetDisabled(ctx context.Context, user string, disabled bool) error {
	return change(ctx, s, SetDisabled{user, disabled})
}

// Deprecated: Use [Do] with [SetAliases].
func (s *Service) SetAliases(ctx context.Context, user string, aliases []string) error {
	return change(ctx, s, SetAliases{user, aliases})
}

// Deprecated: Use [Do] with [RemoveUser].
func (s *Service) RemoveUser(ctx context.Context, user string) error {
	return change(ctx, s, RemoveUser{user})
}

// Deprecated: Use [Do] with [RenameUser].
func (s *Service) RenameUser(ctx context.Context, user string, to Renaming) (auth.Renamed, error) {
	return Do(ctx, s, RenameUser{user, to})
}

// Deprecated: Use [Do] with [RenameDomain].
func (s *Service) RenameDomain(ctx context.Context, domain string, to Renaming) ([]auth.Renamed, error) {
	return Do(ctx, s, RenameDomain{domain, to})
}

// Deprecated: Use [Do] with [ListRemoved].
func (s *Service) RemovedUsers(ctx context.Context) ([]RemovedUser, error) {
	return Do(ctx, s, ListRemoved{})
}

// Deprecated: Use [Do] with [RestoreUser].
func (s *Service) RestoreUser(ctx context.Context, user, as string) (User, error) {
	return Do(ctx, s, RestoreUser{User: user, As: as})
}

// Deprecated: Use [Do] with [DeleteRemoved].
func (s *Service) DeleteRemoved(ctx context.Context, user string) error {
	return change(ctx, s, DeleteRemoved{user})
}

// Deprecated: Use [Do] with [RestoreUserFrom].
func (s *Service) RestoreUserFrom(ctx context.Context, folder string, at time.Time, user, as string) (User, error) {
	return Do(ctx, s, RestoreUserFrom{folder, at, user, as})
}

// Deprecated: Use [Do] with [ImportUsers].
func (s *Service) ImportUsers(ctx context.Context, users []auth.ListedUser, existing auth.Existing, dry bool) ([]auth.Listing, error) {
	return Do(ctx, s, ImportUsers{Users: users, Existing: existing, Dry: dry})
}

// Deprecated: Use [Each] with [ExportUsers].
func (s *Service) ExportUsers(ctx context.Context, emit func(auth.ListedUser) bool) error {
	return until(ctx, s, ExportUsers{}, emit)
}

// Deprecated: Use [Do] with [ListAppPasswords].
func (s *Service) AppPasswords(ctx context.Context, user string) ([]mailbox.AppPassword, error) {
	return Do(ctx, s, ListAppPasswords{user})
}

// Deprecated: Use [Do] with [AddAppPassword].
func (s *Service) AddAppPassword(ctx context.Context, user string, p mailbox.AppPassword) (string, error) {
	out, err := Do(ctx, s, AddAppPassword{user, p})
	return out.Password, err
}

// Deprecated: Use [Do] with [RevokeAppPassword].
func (s *Service) RevokeAppPassword(ctx context.Context, user, name string) error {
	return change(ctx, s, RevokeAppPassword{user, name})
}

// Deprecated: Use [Do] with [GetQuota].
func (s *Service) Quota(ctx context.Context, user string) (mailbox.Quota, error) {
	return Do(ctx, s, GetQuota{user})
}

// Deprecated: Use [Do] with [SetQuota].
func (s *Service) SetQuota(ctx context.Context, user string, l *mailbox.QuotaLimits) error {
	return change(ctx, s, SetQuota{User: user, Limits: l})
}

// Deprecated: Use [Each] with [Recount].
func (s *Service) Recount(ctx context.Context, users []string, mend bool, report func(quota.Recounted)) (sum quota.Summary, err error) {
	err = Each(ctx, s, Recount{users, mend}, func(r Recounted) {
		if r.Summary != nil {
			sum = *r.Summary
			return
		}
		report(quota.Recounted{User: r.User, Was: r.Was, Is: r.Is, Err: r.Err.err()})
	})
	return sum, err
}

// Deprecated: Use [Do] with [ListSharedQuotas].
func (s *Service) SharedQuotas(ctx context.Context) ([]mailbox.SharedQuota, error) {
	return Do(ctx, s, ListSharedQuotas{})
}

// Deprecated: Use [Do] with [SetSharedQuota].
func (s *Service) SetSharedQuota(ctx context.Context, name string, c SharedQuotaChange) error {
	return change(ctx, s, SetSharedQuota{Name: name, SharedQuotaChange: c})
}

// Deprecated: Use [Do] with [RemoveSharedQuota].
func (s *Service) RemoveSharedQuota(ctx context.Context, name string) error {
	return change(ctx, s, RemoveSharedQuota{name})
}

// Deprecated: Use [Each] with [CheckStore].
func (s *Service) Check(ctx context.Context, o mailstore.CheckOptions, report func(mailstore.Finding)) error {
	return Each(ctx, s, CheckStore(o), report)
}

// Deprecated: Use [Do] with [CopyStore].
func (s *Service) Backup(ctx context.Context, folder string) error {
	return change(ctx, s, CopyStore{folder})
}

// Deprecated: Use [Do] with [BackupChecked].
func (s *Service) BackupChecked(ctx context.Context, folder string, damaged bool) error {
	return change(ctx, s, BackupChecked{folder, damaged})
}

// Deprecated: Use [Each] with [IndexWork].
func (s *Service) Index(ctx context.Context, w IndexWork, report func(IndexReport)) error {
	return Each(ctx, s, w, report)
}

// Deprecated: Use [Each] with [MoveAccount].
func (s *Service) MoveAccount(ctx context.Context, user, to string, report func(mailstore.MoveReport)) error {
	return Each(ctx, s, MoveAccount{user, to}, report)
}

// Deprecated: Use [Do] with [ShardOf].
func (s *Service) ShardOf(ctx context.Context, user string) (string, error) {
	return Do(ctx, s, ShardOf{user})
}

// Deprecated: Use [Do] with [GetCluster].
func (s *Service) Cluster(ctx context.Context) (Cluster, error) { return Do(ctx, s, GetCluster{}) }

// Deprecated: Use [Do] with [DrainDefaults].
func (s *Service) DrainDefaults(ctx context.Context) (Drain, error) {
	return Do(ctx, s, DrainDefaults{})
}

// Deprecated: Use [Each] with [Drain].
func (s *Service) Drain(ctx context.Context, d Drain, report func(DrainStep)) error {
	return Each(ctx, s, d, report)
}

// Deprecated: Use [Each] with [Leave].
func (s *Service) Leave(ctx context.Context, d Drain, report func(DrainStep)) error {
	return Each(ctx, s, Leave{d}, report)
}

// Deprecated: Use [Do] with [Admit].
func (s *Service) Admit(ctx context.Context) error { return change(ctx, s, Admit{}) }

// Deprecated: Use [Do] with [ListKeys].
func (s *Service) Keys(ctx context.Context) ([]ClusterKey, error) { return Do(ctx, s, ListKeys{}) }

// Deprecated: Use [Do] with [AddKey].
func (s *Service) AddKey(ctx context.Context, key string) error { return change(ctx, s, AddKey{key}) }

// Deprecated: Use [Do] with [UseKey].
func (s *Service) UseKey(ctx context.Context, fingerprint string, how KeyChange) error {
	return change(ctx, s, UseKey{fingerprint, how})
}

// Deprecated: Use [Do] with [RemoveKey].
func (s *Service) RemoveKey(ctx context.Context, fingerprint string, how KeyChange) error {
	return change(ctx, s, RemoveKey{fingerprint, how})
}

// Deprecated: Use [Each] with [ListConnections].
func (s *Service) Connections(ctx context.Context, which Selection, report func(Connection)) (unanswered []string, err error) {
	err = Each(ctx, s, ListConnections{which}, func(i ConnectionItem) {
		if i.Connection != nil {
			report(*i.Connection)
		}
		unanswered = append(unanswered, i.Unanswered...)
	})
	return unanswered, err
}

// Deprecated: Use [Do] with [Disconnect].
func (s *Service) Disconnect(ctx context.Context, which Selection) (Ended, error) {
	return Do(ctx, s, Disconnect{which})
}

// Deprecated: Use [Do] with [CountLoggedOut].
func (s *Service) LoggedOut(ctx context.Context, user string) (Ended, error) {
	return Do(ctx, s, CountLoggedOut{user})
}

// Deprecated: Use [Each] with [ListEventGroups].
func (s *Service) EventGroups(ctx context.Context, report func(EventGroup)) error {
	return Each(ctx, s, ListEventGroups{}, report)
}

// Deprecated: Use [Do] with [ChangeEventGroup].
func (s *Service) ChangeEventGroup(ctx context.Context, group string, c mailstore.GroupChange) error {
	return change(ctx, s, ChangeEventGroup{group, c.Paused, c.Rebuild})
}

// Deprecated: Use [Do] with [RemoveEventGroup].
func (s *Service) RemoveEventGroup(ctx context.Context, group string) error {
	return change(ctx, s, RemoveEventGroup{group})
}

// Deprecated: Use [Each] with [ListDead].
func (s *Service) DeadEvents(ctx context.Context, group string, limit int, report func(DeadEvent)) error {
	return Each(ctx, s, ListDead{group, limit}, report)
}

// Deprecated: Use [Do] with [GetDead].
func (s *Service) DeadEvent(ctx context.Context, id string) (DeadEvent, error) {
	return Do(ctx, s, GetDead{id})
}

// Deprecated: Use [Do] with [RedeliverDead].
func (s *Service) RedeliverDead(ctx context.Context, d DeadChoice) (int, error) {
	return Do(ctx, s, RedeliverDead{d})
}

// Deprecated: Use [Do] with [RemoveDead].
func (s *Service) RemoveDead(ctx context.Context, d DeadChoice) (int, error) {
	return Do(ctx, s, RemoveDead{d})
}

// Deprecated: Use [Do] with [ListRights].
func (s *Service) Rights(ctx context.Context, user string) ([]MailboxRights, error) {
	return Do(ctx, s, ListRights{user})
}

// Deprecated: Use [Do] with [ChangeRights].
func (s *Service) ChangeRights(ctx context.Context, user string, c RightsChange) error {
	return change(ctx, s, ChangeRights{user, c})
}

// Deprecated: Use [Do] with [ListGroups].
func (s *Service) Groups(ctx context.Context) ([]UserGroup, error) { return Do(ctx, s, ListGroups{}) }

// Deprecated: Use [Do] with [ChangeMembers].
func (s *Service) ChangeMembers(ctx context.Context, group string, c MembersChange) error {
	return change(ctx, s, ChangeMembers{group, c})
}

// Deprecated: Use [Do] with [CreateShared].
func (s *Service) CreateShared(ctx context.Context, domain, name string) error {
	return change(ctx, s, CreateShared{domain, name})
}

// Deprecated: Use [Do] with [PrivateSeen].
func (s *Service) PrivateSeen(ctx context.Context, user, mailbox string, set *bool) (bool, error) {
	out, err := Do(ctx, s, PrivateSeen{user, mailbox, set})
	return out.Private, err
}

// WorkOnMail implements MailWorks.
func (s *Service) WorkOnMail(ctx context.Context, w MailWork, report func(MailReport)) error {
	return Each(ctx, s, w, report)
}

// Message opens a message in the mailbox with the BoxID of a MailReport.
func (s *Service) Message(ctx context.Context, boxID string, uid imap.UID) (io.ReadCloser, error) {
	id, err := mailbox.ParseID(boxID)
	if err != nil {
		return nil, err
	}
	return (&mail{s: s}).Body(ctx, id, uid)
}

// BackUp carries out the operation BackUp. A running server of the first released version copies
// the whole store to an empty directory. Then the result is zero.
func (s *Service) BackUp(ctx context.Context, folder string, keep int) (mailstore.Backup, error) {
	done, err := Do(ctx, s, BackUp{folder, keep})
	if errors.Is(err, errOtherVersion) {
		err = change(ctx, s, CopyStore{folder})
	}
	return done, err
}

// A MailWorker implements MailWorks for the users of a Service.
//
// Deprecated: use a Service with ParseKeys.
type MailWorker struct {
	Service *Service
	Parse   func(keys string, store mailstore.Store) (MailQuery, error)
}

func (m *MailWorker) service() *Service {
	s := *m.Service
	s.ParseKeys = m.Parse
	return &s
}

// WorkOnMail implements MailWorks.
func (m *MailWorker) WorkOnMail(ctx context.Context, w MailWork, report func(MailReport)) error {
	return Each(ctx, m.service(), w, report)
}

// Message implements MailWorks.
func (m *MailWorker) Message(ctx context.Context, box string, uid imap.UID) (io.ReadCloser, error) {
	return m.Service.Message(ctx, box, uid)
}

// Handler returns a handler for the control socket that wraps next, the result of NewHandler.
func (m *MailWorker) Handler(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	mux.HandleFunc("POST /v1/mail", func(w http.ResponseWriter, r *http.Request) { NewHandler(m.service()).ServeHTTP(w, r) })
	return mux
}
