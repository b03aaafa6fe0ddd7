package node

import (
	"context"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/oauth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/search/opensearch"
)

// This file says which settings each part gets from a reload. Parts without a secret are left out.

// addDatabase returns the login for the database whose setting dsn reads.
func (h *secretHolders) addDatabase(table string, c *config.Config, dsn func(*config.Config) string) (*postgres.Login, error) {
	login, err := postgres.NewLogin(dsn(c))
	if err != nil {
		return nil, err
	}
	h.add(table, func(ctx context.Context, c *config.Config) secret.Outcome {
		return login.Change(ctx, dsn(c))
	})
	return login, nil
}

func (h *secretHolders) addBlobs(table string, blobs blob.Store) {
	objects, ok := blobs.(bucket)
	if !ok {
		return
	}
	h.add(table, func(ctx context.Context, c *config.Config) secret.Outcome {
		return objects.ChangeKeys(ctx, c.Store.S3.AccessKey, c.Store.S3.SecretKey)
	})
}

func (h *secretHolders) addOpenSearch(index *opensearch.Index) {
	if index == nil {
		return
	}
	h.add("search.opensearch", func(ctx context.Context, c *config.Config) secret.Outcome {
		return index.ChangeSecret(ctx, c.Search.OpenSearch.Password, c.Search.OpenSearch.APIKey)
	})
}

func (h *secretHolders) addIntrospection(tokens auth.Tokens) {
	verifier, ok := tokens.(*oauth.Verifier)
	if !ok {
		return
	}
	h.add("auth.oauth", func(ctx context.Context, c *config.Config) secret.Outcome {
		return verifier.ChangeSecret(ctx, c.Auth.OAuth.ClientSecret)
	})
}

func (h *secretHolders) addSource(name string, index int, backend source.Backend) {
	table := namedTable("auth.source", name)
	switch backend := backend.(type) {
	case *source.LDAP:
		h.add(table, func(ctx context.Context, c *config.Config) secret.Outcome {
			return backend.ChangePassword(ctx, c.Auth.Sources[index].BindPassword)
		})
	case *source.SQL:
		h.add(table, func(ctx context.Context, c *config.Config) secret.Outcome {
			return backend.ChangeDSN(ctx, c.Auth.Sources[index].DSN)
		})
	case *source.HTTP:
		h.add(table, func(ctx context.Context, c *config.Config) secret.Outcome {
			return backend.ChangeHeaders(ctx, httpHeader(c.Auth.Sources[index].Headers))
		})
	case *source.Nginx:
		h.add(table, func(_ context.Context, c *config.Config) secret.Outcome {
			return backend.ChangeHeaders(httpHeader(c.Auth.Sources[index].Headers))
		})
	}
}

func (h *secretHolders) addWebhook(name string, index int, hook *webhook.Hook) {
	h.add(namedTable("webhook", name), func(_ context.Context, c *config.Config) secret.Outcome {
		w := &c.Webhooks[index]
		keys, _ := w.Keys() // package config has checked them
		return hook.ChangeSecrets(keys, httpHeader(w.Headers))
	})
}
