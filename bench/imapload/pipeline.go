package main

import (
	"bytes"
	"fmt"
)

// pipelineLength is the number of commands that the operations pipe* send at once, as mbsync does.
const pipelineLength = 100

// pipelined returns the operation that sends a command for each of the next messages, and then reads the answers.
func pipelined(command func(o *options, w *worker, uid string) string) func(*options, *worker) error {
	return func(o *options, w *worker) error {
		var texts []string
		for range pipelineLength {
			uid := w.uids[w.next%len(w.uids)]
			w.next++
			texts = append(texts, w.c.nextTag(), " ", command(o, w, uid), "\r\n")
		}
		w.c.deadline()
		if err := w.c.write(texts...); err != nil {
			return err
		}
		return w.c.finishAll(pipelineLength)
	}
}

// finishAll reads n tagged responses, which may come in any order.
func (c *conn) finishAll(n int) error {
	for n > 0 {
		line, err := c.read()
		if err != nil {
			return err
		}
		tag, status, _ := bytes.Cut(line, []byte(" "))
		if string(tag) == "*" {
			continue
		}
		if !bytes.HasPrefix(status, []byte("OK")) {
			return fmt.Errorf("server: %s", status)
		}
		n--
	}
	return nil
}

func fetchCommand(_ *options, _ *worker, uid string) string {
	return "UID FETCH " + uid + " (BODY.PEEK[])"
}

// storeCommand always changes the flag. A STORE without effect is much faster, so the median of a mixture
// would be the time of either kind, by chance.
func storeCommand(_ *options, w *worker, uid string) string {
	w.flagged[uid] = !w.flagged[uid]
	if w.flagged[uid] {
		return "UID STORE " + uid + ` +FLAGS (\Flagged)`
	}
	return "UID STORE " + uid + ` -FLAGS (\Flagged)`
}

// appendCommand needs a server with LITERAL+.
func appendCommand(o *options, w *worker, _ string) string {
	text := message(w.next, o.size)
	return fmt.Sprintf("APPEND %s {%d+}\r\n%s", quote(o.mailbox), len(text), text)
}
