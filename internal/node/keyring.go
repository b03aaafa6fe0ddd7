package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

// askMembersEvery is the interval between two checks of the keys that other members have and use.
const askMembersEvery = 50 * time.Millisecond

// A keyring changes the cluster's keys on this node. It first changes the key file, so that the
// change survives a restart, and then the running member.
type keyring struct {
	server *Server
	mu     sync.Mutex // held while the file is read and written
}

var _ admin.Keyring = (*keyring)(nil)

func cannot(op, format string, v ...any) error {
	return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: fmt.Sprintf(format, v...)}
}

// member returns this node as a member of the cluster, or an error of kind Cannot without a
// cluster.
func (k *keyring) member(op string) (*cluster.Node, error) {
	if k.server.member == nil {
		return nil, cannot(op, "this server is not in a cluster")
	}
	return k.server.member, nil
}

// Keys implements admin.Keyring.
func (k *keyring) Keys(context.Context) ([]admin.ClusterKey, error) {
	m, err := k.member("list keys")
	if err != nil {
		return nil, err
	}
	return describeKeys(m.Members()), nil
}

// describeKeys returns the keys of all members. The keys of this node come first, in the order of
// its key file.
func describeKeys(members []cluster.Member) []admin.ClusterKey {
	own := ownKeys(members)
	all := slices.Clone(own)
	for _, m := range members {
		for _, f := range m.Keys {
			if !slices.Contains(all, f) {
				all = append(all, f)
			}
		}
	}
	return mapped(all, func(f cluster.Fingerprint) admin.ClusterKey {
		key := admin.ClusterKey{Fingerprint: f.String(), Here: slices.Contains(own, f)}
		for _, m := range members {
			switch {
			case !slices.Contains(m.Keys, f):
				key.MissingOn = append(key.MissingOn, m.Name)
			case usesKey(m, f):
				key.UsedBy = append(key.UsedBy, m.Name)
			default:
				key.HadBy = append(key.HadBy, m.Name)
			}
		}
		return key
	})
}

// usesKey reports whether f is the member's key in use. It only accepts its other keys.
func usesKey(m cluster.Member, f cluster.Fingerprint) bool {
	return len(m.Keys) > 0 && m.Keys[0] == f
}

// AddKey implements admin.Keyring.
func (k *keyring) AddKey(_ context.Context, text string) error {
	const op = "add key"
	keys, err := cluster.ParseKeys([]byte(text))
	if err != nil || len(keys) != 1 {
		return cannot(op, "expected one key, as printed by \"imapd cluster keys new\"")
	}
	return k.change(op, func(file []byte) ([]byte, error) { return cluster.AddKey(file, keys[0]) })
}

// UseKey implements admin.Keyring.
func (k *keyring) UseKey(ctx context.Context, fingerprint string, how admin.KeyChange) error {
	const op = "use key"
	f, err := k.find(op, fingerprint)
	if err != nil {
		return err
	}
	err = k.await(ctx, op, how, func(m cluster.Member) string {
		if m.Self || slices.Contains(m.Keys, f) {
			return ""
		}
		return m.Name + " does not have the key"
	})
	if err != nil {
		return err
	}
	return k.change(op, func(file []byte) ([]byte, error) { return cluster.UseKey(file, f) })
}

// RemoveKey implements admin.Keyring.
func (k *keyring) RemoveKey(ctx context.Context, fingerprint string, how admin.KeyChange) error {
	const op = "remove key"
	f, err := k.find(op, fingerprint)
	if err != nil {
		return err
	}
	err = k.await(ctx, op, how, func(m cluster.Member) string {
		if !m.Self && usesKey(m, f) {
			return m.Name + " uses the key"
		}
		return ""
	})
	if err != nil {
		return err
	}
	return k.change(op, func(file []byte) ([]byte, error) { return cluster.RemoveKey(file, f) })
}

// find returns the only fingerprint among this node's keys that begins with prefix.
func (k *keyring) find(op, prefix string) (cluster.Fingerprint, error) {
	if _, err := k.member(op); err != nil {
		return cluster.Fingerprint{}, err
	}
	keys, err := clusterKeys(k.server.config.Load())
	if err != nil {
		return cluster.Fingerprint{}, cannot(op, "%v", err)
	}
	var found []cluster.Fingerprint
	for _, key := range keys {
		f := key.Fingerprint()
		if prefix != "" && strings.HasPrefix(f.String(), prefix) {
			found = append(found, f)
		}
	}
	if len(found) != 1 {
		return cluster.Fingerprint{}, &mailbox.Error{
			Kind: mailbox.NonExistent,
			Op:   op,
			Text: fmt.Sprintf(`%d keys of this node have a fingerprint that begins with %q; "imapd cluster keys list" shows all`,
				len(found), prefix),
		}
	}
	return found[0], nil
}

// await waits until no member prevents the change. obstacle returns the reason why a member
// prevents it, or "". A member that does not announce its keys, because of its version, always
// prevents the change.
func (k *keyring) await(ctx context.Context, op string, how admin.KeyChange, obstacle func(cluster.Member) string) error {
	if how.Force {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, how.Wait)
	defer cancel()
	var why []string
	for range pause.Ticks(ctx, askMembersEvery) {
		why = nil
		for _, m := range k.server.member.Members() {
			reason := obstacle(m)
			if len(m.Keys) == 0 {
				reason = m.Name + " does not announce its keys"
			}
			if reason != "" {
				why = append(why, reason)
			}
		}
		if len(why) == 0 {
			return nil
		}
	}
	return cannot(op, "this would split the cluster: %s", strings.Join(why, ", "))
}

// reload reads the key file and makes the member use its keys. If the file has a fault, the member
// gets no new key, but still loses the keys that are no longer in the file.
func (k *keyring) reload(c *config.Config) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	keys, err := clusterKeys(c)
	if err == nil {
		return k.apply(keys)
	}
	text, _ := textfile.Read(c.Cluster.KeysFile) // err tells why it is unreadable
	remaining := keysInText(ownKeys(k.server.member.Members()), text)
	if len(remaining) == 0 { // a member cannot be without a key
		return err
	}
	return errors.Join(err, k.apply(remaining))
}

// ownKeys returns the fingerprints of this node's keys.
func ownKeys(members []cluster.Member) []cluster.Fingerprint {
	for _, m := range members {
		if m.Self {
			return m.Keys
		}
	}
	return nil
}

// keysInText returns the keys with the given fingerprints that are valid lines of a key file.
func keysInText(fingerprints []cluster.Fingerprint, text string) []cluster.Key {
	var found []cluster.Key
	for _, f := range fingerprints {
		for line := range strings.Lines(text) {
			keys, err := cluster.ParseKeys([]byte(line))
			if err == nil && keys[0].Fingerprint() == f {
				found = append(found, keys[0])
				break
			}
		}
	}
	return found
}

// apply makes the member use these keys. The loss of a key drops all remembered passwords, since
// anybody with that key could have added some.
func (k *keyring) apply(keys []cluster.Key) error {
	s := k.server
	if err := s.member.SetKeys(keys); err != nil {
		return err
	}
	dropped := s.loginMemory.SetKeys(keyFingerprints(keys))
	if dropped {
		s.auth.ForgetAll()
		s.log.Info().Msg("remembered passwords are dropped, because a key of the cluster was removed")
	}
	return nil
}

func keyFingerprints(keys []cluster.Key) []string {
	return mapped(keys, func(k cluster.Key) string { return k.Fingerprint().String() })
}

// change edits the key file, and then makes the member use the keys in it.
func (k *keyring) change(op string, edit func([]byte) ([]byte, error)) error {
	if _, err := k.member(op); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	path := k.server.config.Load().Cluster.KeysFile
	old, err := os.ReadFile(path)
	if err != nil {
		return cannot(op, "%v", err)
	}
	next, err := edit(old)
	if err != nil {
		return cannot(op, "%s: %v", path, err)
	}
	keys, err := cluster.ParseKeys(next)
	if err != nil {
		return cannot(op, "%s: %v", path, err)
	}
	if string(next) != string(old) {
		if err := replaceFile(path, next); err != nil {
			return cannot(op, "%v", err)
		}
	}
	return k.apply(keys)
}

// replaceFile replaces the content of a file, which keeps its mode and, if permitted, its owner. If
// path is a symbolic link, replaceFile changes the file to which it leads.
func replaceFile(path string, content []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return atomicfile.Fill(path, func(f *os.File) error {
		if owner, ok := info.Sys().(*syscall.Stat_t); ok {
			err := f.Chown(int(owner.Uid), int(owner.Gid))
			if err != nil && !errors.Is(err, fs.ErrPermission) {
				return err
			}
		}
		_, err := f.Write(content)
		return errors.Join(err, f.Chmod(info.Mode().Perm()))
	})
}
