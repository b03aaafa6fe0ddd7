package main

import (
	"fmt"
	"io"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/transfer"
)

// progressEvery is the time between two lines of progress, if the output is no terminal.
const progressEvery = 10 * time.Second

// A progress shows the progress of a transfer: as a bar on a terminal, otherwise as lines.
type progress struct {
	w     io.Writer
	bar   *progressbar.ProgressBar // nil: no terminal
	total int64
	done  int64
	last  time.Time
}

// newProgress returns a progress that counts items with this name, or bytes if the name is empty.
func (a *app) newProgress(total int64, items string) *progress {
	p := &progress{w: a.stderr, total: total, last: time.Now()}
	if !isTerminal(unguarded(a.stderr)) {
		return p
	}
	options := []progressbar.Option{
		progressbar.OptionSetWriter(unguarded(a.stderr)),
		progressbar.OptionClearOnFinish(),
		progressbar.OptionThrottle(100 * time.Millisecond),
	}
	if items == "" {
		options = append(options, progressbar.OptionShowBytes(true))
	} else {
		options = append(options, progressbar.OptionShowCount(), progressbar.OptionShowIts(), progressbar.OptionSetItsString(items))
	}
	p.bar = progressbar.NewOptions64(total, options...)
	return p
}

func (p *progress) setTotal(total int64) {
	p.total = total
	if p.bar != nil {
		p.bar.ChangeMax64(total)
	}
}

func (p *progress) watcher() transfer.Watcher {
	return transfer.Watcher{Progress: p.add, Warn: p.warn}
}

func (p *progress) add(folder string, bytes int64) {
	p.done += bytes
	folder = display.Printable(folder)
	if p.bar != nil {
		p.bar.Describe(folder)
		p.bar.Add64(bytes) // ignore errors of the terminal: the transfer must continue
		return
	}
	if time.Since(p.last) >= progressEvery && p.total > 0 {
		p.last = time.Now()
		fmt.Fprintf(p.w, "%3d %% %s\n", 100*p.done/p.total, folder)
	}
}

func (p *progress) warn(text string) {
	if p.bar != nil {
		p.bar.Clear()
	}
	fmt.Fprintf(p.w, "imapd: %s\n", display.Printable(text))
}

func (p *progress) finish() {
	if p.bar != nil {
		p.bar.Finish()
	}
}
