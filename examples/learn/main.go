// Learn teaches Rspamd from the decisions of users: a message that somebody moves to Junk is spam,
// and a message that somebody moves out of Junk is not (docs/guides/sieve.md). It receives a webhook of
// Starling, and runs on the machine of a Starling server.
package main

import (
	"bytes"
	"context"
	"crypto/subtle"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"net/http"
	"net/mail"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

func main() {
	address := flag.String("listen", "127.0.0.1:8081", "address to listen on")
	rspamd := flag.String("rspamd", "http://127.0.0.1:11334", "URL of Rspamd's controller")
	flag.Parse()
	token := os.Getenv("LEARN_TOKEN")
	if token == "" {
		log.Fatal("set LEARN_TOKEN to the value of the header Authorization in Starling's configuration")
	}
	srv := &http.Server{Addr: *address, Handler: &learner{token, *rspamd, fetch}, ReadTimeout: 10 * time.Second}
	log.Fatal(srv.ListenAndServe())
}

// An event has the fields of a webhook's request that are needed here.
type event struct {
	User    string `json:"user"`
	Mailbox string `json:"mailbox"`
	Added   string `json:"added"` // UIDs
	// The webhook needs describe = true for these two.
	Uses    []string `json:"special_use"`
	Message struct {
		Arrived bool `json:"arrived"`
	} `json:"message"`
}

// isIn reports whether the event's mailbox has a special use, or one of the names by which clients go without it.
func (e event) isIn(use string, names ...string) bool {
	return slices.Contains(e.Uses, use) || slices.Contains(names, e.Mailbox)
}

// fetch returns the messages with the given UIDs.
func fetch(ctx context.Context, e event) (messages [][]byte, err error) {
	folder, err := os.MkdirTemp("", "learn")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	cmd := exec.CommandContext(ctx, "imapd", "mail", "fetch",
		"--user", e.User, "--mailbox", e.Mailbox, "--output", folder, "UID", e.Added)
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("imapd mail fetch: %w: %s", err, out)
	}
	// The files are FOLDER/USER/MAILBOX/UID.eml.
	err = filepath.WalkDir(folder, func(path string, f fs.DirEntry, err error) error {
		if err != nil || f.IsDir() {
			return err
		}
		message, err := os.ReadFile(path)
		messages = append(messages, message)
		return err
	})
	return messages, err
}

// A learner handles the requests of the webhook.
type learner struct {
	token, rspamd string
	fetch         func(context.Context, event) ([][]byte, error)
}

// ServeHTTP handles one event. Starling repeats the event if the answer is an error.
func (l *learner) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte(l.token)) != 1 {
		http.Error(w, "wrong Authorization", http.StatusUnauthorized)
		return
	}
	var e event
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&e); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if err := l.handle(r.Context(), e); err != nil {
		log.Print(err)
		http.Error(w, "not learned", http.StatusBadGateway)
	}
}

func (l *learner) handle(ctx context.Context, e event) error {
	isDelivery := e.Message.Arrived // and so no decision of a user
	if e.Added == "" || isDelivery || e.isIn(`\Trash`, "Trash") {
		return nil
	}
	messages, err := l.fetch(ctx, e)
	if err != nil {
		return err
	}
	isInJunk := e.isIn(`\Junk`, "Junk", "Spam")
	for _, message := range messages {
		if lesson := lessonOf(isInJunk, message); lesson != "" {
			if err := l.teach(ctx, lesson, message); err != nil {
				return err
			}
		}
	}
	return nil
}

// lessonOf returns the path of Rspamd's controller for a message, or nothing if the filter was
// right.
func lessonOf(isInJunk bool, message []byte) string {
	m, err := mail.ReadMessage(bytes.NewReader(message))
	if err != nil {
		return ""
	}
	// The filter of docs/guides/sieve.md looks at the same two headers.
	marked := strings.EqualFold(m.Header.Get("X-Spam"), "yes") || strings.EqualFold(m.Header.Get("X-Spam-Flag"), "yes")
	switch {
	case isInJunk && !marked:
		return "/learnspam"
	case !isInJunk && marked:
		return "/learnham"
	}
	return ""
}

// teach passes a message to Rspamd. A message that Rspamd does not need is no error: it may know
// the message, or find it too short.
func (l *learner) teach(ctx context.Context, lesson string, message []byte) error {
	reply, err := l.ask(ctx, lesson, message)
	if err != nil {
		return err
	}
	reply.Body.Close()
	if reply.StatusCode != http.StatusNoContent {
		return nil
	}
	// Rspamd gives the same answer if it cannot learn at all.
	stat, err := l.ask(ctx, "/stat", nil)
	if err != nil {
		return err
	}
	defer stat.Body.Close()
	var has struct{ Statfiles []struct{} }
	if err := json.NewDecoder(stat.Body).Decode(&has); err != nil {
		return fmt.Errorf("rspamd/stat: %w", err)
	}
	if len(has.Statfiles) == 0 {
		return fmt.Errorf("rspamd%s: %s: Rspamd has no statistics: name the Redis server in /etc/rspamd/local.d/redis.conf",
			lesson, reply.Status)
	}
	log.Printf("rspamd%s has skipped a message: %s", lesson, reply.Status)
	return nil
}

// ask sends a request to Rspamd's controller. The caller must close the body of the reply.
func (l *learner) ask(ctx context.Context, path string, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, l.rspamd+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	reply, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	if reply.StatusCode >= 300 {
		reply.Body.Close()
		return nil, fmt.Errorf("rspamd%s: %s", path, reply.Status)
	}
	return reply, nil
}
