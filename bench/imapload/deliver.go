package main

import (
	"errors"
	"fmt"
	"net/textproto"
	"strings"
)

// openLMTP connects worker i for the operation deliver.
func (w *worker) openLMTP(o *options, i int) (err error) {
	if len(o.lmtp) == 0 {
		return errors.New("-op deliver needs -lmtp")
	}
	if w.lmtp, err = textproto.Dial("tcp", o.lmtp[i%len(o.lmtp)]); err != nil {
		return err
	}
	w.recipient = i
	if _, _, err := w.lmtp.ReadResponse(220); err != nil {
		return err
	}
	return w.say("LHLO imapload.example", 250)
}

// deliverOne delivers a message to the worker's next user.
func deliverOne(o *options, w *worker) error {
	to := strings.ReplaceAll(o.user, "%d", fmt.Sprint(w.recipient%o.users+1))
	if !strings.Contains(to, "@") {
		to += "@example.org"
	}
	w.recipient += o.n
	return w.deliver(to, message(w.rnd.Intn(1e6), o.size))
}

// deliver sends a message. Like Postfix, it sends the envelope at once.
func (w *worker) deliver(to, text string) error {
	if err := w.say("MAIL FROM:<sender@example.com>\r\nRCPT TO:<"+to+">\r\nDATA", 250, 250, 354); err != nil {
		return err
	}
	return w.say(strings.ReplaceAll(text, "\r\n.", "\r\n..")+".", 250)
}

// say sends lines by LMTP, and expects replies with these codes.
func (w *worker) say(lines string, codes ...int) error {
	err := w.lmtp.PrintfLine("%s", lines)
	for _, code := range codes {
		if err == nil {
			_, _, err = w.lmtp.ReadResponse(code)
		}
	}
	return err
}
