package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// openLMTP connects worker i for the operation deliver.
func (w *worker) openLMTP(o *options, i int) (err error) {
	if len(o.lmtp) == 0 {
		return errors.New("-op deliver needs -lmtp")
	}
	w.recipient = i
	w.lmtp, err = rawclient.DialLMTP(o.lmtp[i%len(o.lmtp)])
	return err
}

// deliverOne delivers a message to the worker's next user.
func deliverOne(o *options, w *worker) error {
	to := strings.ReplaceAll(o.user, "%d", fmt.Sprint(w.recipient%o.users+1))
	if !strings.Contains(to, "@") {
		to += "@example.org"
	}
	w.recipient += o.n
	return w.lmtp.SendPipelined(message(w.rnd.Intn(1e6), o.size), to)
}
