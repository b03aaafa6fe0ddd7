package sharedlogins

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/pause"
)

const (
	saveEvery = time.Second     // the shortest time between two writes
	saveRate  = 20_000          // bytes a second, on average: a large file is saved seldom
	saveRetry = 5 * time.Minute // the shortest pause after a failed write
)

// Load adds the known addresses from a file of Keep, if it exists.
func (m *Memory) Load(path string) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	m.addresses.merge(b)
	return nil
}

// Keep saves the known addresses after changes, and a last time when ctx ends. It never writes
// passwords.
func (m *Memory) Keep(ctx context.Context, path string, log zerolog.Logger) {
	interval := saveEvery
	for pause.Sleep(ctx, interval) == nil {
		interval = m.saveChanges(path, log)
	}
	m.saveChanges(path, log)
}

// saveChanges writes the file if the addresses have changed, and returns the time until the next
// call.
func (m *Memory) saveChanges(path string, log zerolog.Logger) time.Duration {
	changed := m.addresses.changed.Swap(false)
	if !changed {
		return pause.Aligned(saveEvery)
	}
	var b []byte
	for shard := range shards {
		b = m.addresses.appendShard(b, shard)
	}
	interval := saveEvery + time.Duration(len(b)/saveRate)*time.Second
	if err := atomicfile.Write(path, b, 0o600); err != nil {
		log.Warn().Err(err).Msg("the known addresses of users cannot be saved")
		m.addresses.changed.Store(true)
		return max(interval, saveRetry)
	}
	return interval
}
