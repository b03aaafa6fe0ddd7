package oauth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	// keysLife is how long the provider's keys are used before they are fetched again. So a key
	// that the provider has withdrawn becomes invalid here too.
	keysLife = time.Hour
	// keysPause is the shortest time between two requests for the keys. A token with an unknown key
	// may be signed with a new one, but anybody can send such tokens.
	keysPause = 10 * time.Second
)

// algorithms lists the accepted kinds of signatures. All of them use public keys.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512,
	jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512,
	jose.EdDSA,
}

// errNoKeys means that the provider has answered, and has withdrawn all keys.
var errNoKeys = errors.New("has no key that can verify tokens")

// keys are the public keys of a provider. They are fetched when the first token arrives, so that
// the server can start without the provider.
type keys struct {
	issuer string
	client *http.Client
	turn   chan struct{} // has room for one goroutine: the one that fetches the keys
	latest atomic.Pointer[fetched]
}

// fetched is the result of the latest attempt to fetch the keys.
type fetched struct {
	at   time.Time
	keys []jose.JSONWebKey // after a failed attempt, those of the previous one
	err  error
}

func newKeys(issuer string, client *http.Client) *keys {
	k := &keys{issuer: issuer, client: client, turn: make(chan struct{}, 1)}
	k.latest.Store(&fetched{})
	return k
}

// verify returns the claims of a token with a valid signature, and nil for another token. It
// returns an error if the token may be signed with a new key, and the keys cannot be fetched.
func (k *keys) verify(ctx context.Context, token string) ([]byte, error) {
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return nil, nil
	}
	f := k.fetch(ctx, keysLife)
	if payload := f.verify(signed); payload != nil {
		return payload, nil
	}
	f = k.fetch(ctx, keysPause)
	if f.err != nil {
		return nil, f.err
	}
	return f.verify(signed), nil
}

// verify returns the claims of a token, or nil if its signature belongs to none of the keys.
func (f *fetched) verify(token *jose.JSONWebSignature) []byte {
	id := token.Signatures[0].Header.KeyID
	for _, key := range f.keys {
		if id != "" && key.KeyID != "" && id != key.KeyID {
			continue
		}
		if payload, err := token.Verify(key); err == nil {
			return payload
		}
	}
	return nil
}

// fetch fetches the keys if the latest attempt is older than age. After a failed attempt, the next
// one follows after keysPause.
func (k *keys) fetch(ctx context.Context, age time.Duration) *fetched {
	recent := func() *fetched {
		f := k.latest.Load()
		if since := time.Since(f.at); since < age && (f.err == nil || since < keysPause) {
			return f
		}
		return nil
	}
	if f := recent(); f != nil {
		return f
	}
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return &fetched{err: ctx.Err()}
	}
	if f := recent(); f != nil { // another goroutine has fetched the keys in the meantime
		return f
	}
	// Other logins will use the result too, so the end of ctx must not prevent it.
	keys, err := k.request(context.WithoutCancel(ctx))
	if err != nil && !errors.Is(err, errNoKeys) {
		keys = k.latest.Load().keys
	}
	f := &fetched{at: time.Now(), keys: keys, err: err}
	k.latest.Store(f)
	return f
}

// request reads the provider's metadata, and then its keys (RFC 8414, RFC 7517).
func (k *keys) request(ctx context.Context) ([]jose.JSONWebKey, error) {
	var metadata struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	url := metadataURL(k.issuer)
	if err := k.get(ctx, url, &metadata); err != nil {
		return nil, err
	}
	if metadata.Issuer != k.issuer {
		return nil, fmt.Errorf("%s names another issuer: %.200q", url, metadata.Issuer)
	}
	if !secure(metadata.Keys) {
		return nil, fmt.Errorf("%s: jwks_uri is neither an https URL nor an address of this machine", url)
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := k.get(ctx, metadata.Keys, &set); err != nil {
		return nil, err
	}
	var public []jose.JSONWebKey
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		// Keys of unknown types are for other programs.
		if err := json.Unmarshal(text, &key); err == nil && key.IsPublic() && key.Use != "enc" {
			public = append(public, key)
		}
	}
	if len(public) == 0 {
		return nil, fmt.Errorf("%s %w", metadata.Keys, errNoKeys)
	}
	return public, nil
}

func (k *keys) get(ctx context.Context, url string, into any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	return get(k.client, request, into)
}
