//go:build unix

// Package migration tests "imapd migrate" between real Dovecots and the own store.
package migration

import (
	"testing"

	"github.com/starling-mail/starling/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
