package filters

import (
	"context"
	"sync"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// cacheSize is the memory for compiled scripts, in bytes.
const cacheSize = 32 << 20

// A program is an active script with the scripts that it includes, and the settings. It never changes.
type program struct {
	active   string // "" if no script is active
	scripts  map[string]compiled
	settings *compiled // nil if there are none
}

func newProgram(s Scripts) program {
	p := program{scripts: make(map[string]compiled)}
	for _, c := range s.compileActive() {
		p.active = s.Active
		p.scripts[c.name] = c
	}
	text := s.Settings.Script()
	if text != "" {
		script, err := sieve.Compile(text)
		p.settings = &compiled{name: "settings", script: script, err: err}
	}
	return p
}

func (p program) memory() int64 {
	const overhead = 512 // of a map and its element, or of an error
	size := overhead
	for name, c := range p.scripts {
		size += overhead + len(name)
		if c.script != nil {
			size += c.script.Memory()
		}
	}
	if p.settings != nil && p.settings.script != nil {
		size += p.settings.script.Memory()
	}
	return int64(size)
}

// A cache keeps programs by the digest of their texts. Each delivery gets its digest from the store, so no
// entry is ever outdated, and no event is needed. Accounts with equal scripts share an entry.
type cache struct {
	mu       sync.Mutex
	programs lru.Map[mailstore.FilterDigest, program]
}

// load returns the program with a digest, or the account's newer one.
func (c *cache) load(ctx context.Context, store Reader, account mailbox.AccountID, digest mailstore.FilterDigest) (program, error) {
	p, isCached := c.get(digest)
	if isCached {
		return p, nil
	}
	scripts, err := Read(ctx, store, account)
	if err != nil {
		return program{}, err
	}
	p = newProgram(scripts)
	c.put(scripts.digest(), p)
	return p, nil
}

func (c *cache) get(digest mailstore.FilterDigest) (_ program, isCached bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.programs.Get(digest)
	if p == nil {
		return program{}, false
	}
	return *p, true
}

func (c *cache) put(digest mailstore.FilterDigest, p program) {
	size := p.memory()
	if size > cacheSize {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.programs.At(digest, size) = p
	for c.programs.Size() > cacheSize {
		c.programs.RemoveOldest()
	}
}
