package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// Exit codes of deliver, which MTAs understand (sysexits.h).
const (
	exTempFail   = 75
	exNoUser     = 67
	exDataErr    = 65
	exCantCreate = 73
	exNoPerm     = 77
)

func (a *app) deliverCommand() *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "deliver ADDRESS",
		Short: "Deliver a message from standard input",
		Long: `Deliver a message from standard input to a user. As with LMTP, the address may name
a mailbox as its detail: alice+lists@example.org.

A first line of the form "From SENDER DATE", which some MTAs add, is dropped. For
a user of a backend, the node must be running.

Sieve filters apply. Without --from, a redirect also keeps the mail, and no
vacation reply is sent.

Exit codes, as MTAs expect them: 0 delivered; 65 message too large; 67 no such
user; 73 over quota, if the configuration makes this a permanent failure;
75 try again later; 77 rejected by a filter; 2 wrong usage.`,
		Example: `  printf 'Subject: Hello\n\nIt works.\n' | imapd deliver alice@example.org
  imapd deliver alice+lists@example.org --from list@example.com < message.eml`,
		Args: cobra.ExactArgs(1),
		// The sender of a bounce is empty, and wrong usage would make the MTA bounce or defer mail.
		Annotations: map[string]string{unchecked: "yes"},
		RunE: func(cmd *cobra.Command, args []string) error {
			message, err := readMessage(a.stdin)
			if err != nil {
				return &exitError{exTempFail, fmt.Errorf("read the message: %w", err)}
			}
			s, err := a.control()
			if err != nil { // for example after an upgrade, before the server has converted the store
				return &exitError{exTempFail, fmt.Errorf("deliver to %s: %w", args[0], err)}
			}
			err = s.Deliver(s.ctx, args[0], from, message)
			err = errors.Join(err, a.endControl())
			if err == nil {
				return nil
			}
			permanent := false
			if c, cerr := a.config(); cerr == nil {
				permanent = c.LMTP.OverQuota == "permanent"
			}
			return &exitError{deliverCode(err, permanent), fmt.Errorf("deliver to %s: %w", args[0], err)}
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "sender's `address` for Return-Path (default: none)")
	return cmd
}

// fromLine matches the line "From SENDER DATE" of the mbox format. A header field may have spaces
// before its colon, so the sender must not begin with one.
var fromLine = regexp.MustCompile(`^From \s*[^\s:].*\d:\d\d`)

// maxBuffered is the most that readMessage keeps in memory, in bytes. The rest of a larger message is streamed.
const maxBuffered = 64 << 20

// readMessage returns the input without its first line, if that matches fromLine. It waits for the end of the
// input, so that a slow sender holds neither the data directory nor a connection to the node.
func readMessage(input io.Reader) (io.Reader, error) {
	text, err := io.ReadAll(io.LimitReader(input, maxBuffered))
	if err != nil {
		return nil, err
	}
	isComplete := len(text) < maxBuffered
	line, rest, hasLine := bytes.Cut(text, []byte("\n"))
	if hasLine && fromLine.Match(line) {
		text = rest
	}
	if isComplete {
		return bytes.NewReader(text), nil
	}
	return io.MultiReader(bytes.NewReader(text), input), nil
}

// deliverCode returns the exit code for an error. If a later attempt may succeed, the code means a
// temporary failure, so that the MTA tries again.
func deliverCode(err error, overQuotaPermanent bool) int {
	if errors.Is(err, filters.ErrRejected) {
		return exNoPerm
	}
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent, mailbox.Cannot:
		return exNoUser
	case mailbox.TooBig:
		return exDataErr
	case mailbox.OverQuota:
		if overQuotaPermanent {
			return exCantCreate
		}
	}
	return exTempFail
}
