// Imapload measures an IMAP server from outside, over the raw protocol. See README.md.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/proc"
	"github.com/starling-mail/starling/internal/network/clientconn"
)

// runs maps each command to its function.
var runs = map[string]func(*options) (report, error){
	"cost":    runCost,
	"folders": runFolders,
	"idle":    runIdle,
	"large":   runLarge,
	"latency": runLatency,
	"mix":     runMix,
	"people":  runPeople,
	"storm":   runStorm,
}

// options are the flags of the command line.
type options struct {
	target
	roots       []int  // server processes; their descendants count too
	behind      string // host:port of the server behind the measured proxy
	backendPIDs []int
	n           int // connections
	concurrency int
	lmtp        []string // host:port of each node, for op deliver
	domain      string   // follows the names of recipients
	mailbox     string
	op          string
	every       time.Duration
	rate        float64 // operations a second, all connections together; 0: without pause
	duration    time.Duration
	settle      time.Duration
	fill        int
	size        int
}

func main() {
	if len(os.Args) < 2 || runs[os.Args[1]] == nil {
		fatal(errors.New("usage: imapload cost|folders|idle|large|latency|mix|people|storm [flags]   (imapload COMMAND -h lists the flags)"))
	}
	o, err := parseOptions(os.Args[1], os.Args[2:])
	if err != nil {
		fatal(err)
	}
	raiseFileLimit(uint64(o.n) + 1000)
	before := proc.LookAtCPU(o.roots)
	r, err := runs[os.Args[1]](o)
	if err != nil {
		fatal(fmt.Errorf("imapload %s: %w", os.Args[1], err))
	}
	if len(o.roots) > 0 {
		// While a process is ending, its CPU time may be missing in the totals.
		time.Sleep(100 * time.Millisecond)
		r["others_cores"] = before.Others(proc.LookAtCPU(o.roots))
	}
	text, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		fatal(err)
	}
	fmt.Println(string(text))
}

func fatal(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// raiseFileLimit raises the limit of open files to the number need. If the system refuses,
// connections beyond the limit fail.
func raiseFileLimit(need uint64) {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) == nil && l.Cur < need {
		syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: need, Max: max(need, l.Max)})
	}
}

// parseOptions reads the flags of a command. It exits after -h.
func parseOptions(cmd string, args []string) (*options, error) {
	o := &options{}
	f := flag.NewFlagSet("imapload "+cmd, flag.ExitOnError)
	f.Func("addr", "server `host:port`, or several with commas between them", func(s string) error {
		o.addrs = strings.Split(s, ",")
		return nil
	})
	f.Func("lmtp", "folders, -op deliver: LMTP `host:port`, or several with commas between them", func(s string) error {
		o.lmtp = strings.Split(s, ",")
		return nil
	})
	f.StringVar(&o.user, "user", "user%d", "login name; %d becomes 1 to -users")
	f.StringVar(&o.domain, "domain", "", "folders, latency: text after the login name in a recipient, such as @example.org")
	f.IntVar(&o.users, "users", 1, "number of users")
	f.StringVar(&o.pass, "pass", "pass", "password of all users")
	f.BoolVar(&o.tls, "tls", false, "TLS from the start (certificate not checked)")
	f.BoolVar(&o.x25519, "x25519", false, "with -tls: offer only X25519, so that servers with and without ML-KEM do the same work")
	f.BoolFunc("compress", "send COMPRESS DEFLATE after each login", func(string) (err error) {
		o.deflate, err = clientconn.NewDeflate(1)
		return err
	})
	f.DurationVar(&o.timeout, "timeout", 5*time.Minute, "time allowed for each command")
	pids := func(list *[]int) func(string) error {
		return func(s string) error {
			for field := range strings.SplitSeq(s, ",") {
				pid, err := strconv.Atoi(field)
				if err != nil {
					return err
				}
				*list = append(*list, pid)
			}
			return nil
		}
	}
	f.Func("pids", "server `PIDs`, with commas between them; their descendants count too", pids(&o.roots))
	f.StringVar(&o.behind, "behind", "", "cost, folders, idle, people: `host:port` of the server behind the proxy at -addr")
	f.Func("behind-pids", "folders, idle, people: `PIDs` of that server, as in -pids", pids(&o.backendPIDs))
	f.IntVar(&o.n, "n", 10, "number of connections")
	f.IntVar(&o.concurrency, "conc", 64, "connections set up at the same time")
	f.StringVar(&o.mailbox, "mailbox", "INBOX", "mailbox; created if missing")
	f.StringVar(&o.op, "op", "noop", "mix, large: an operation in README.md; latency: append, deliver or store")
	f.DurationVar(&o.every, "every", 100*time.Millisecond, "folders, latency: time between operations")
	f.Float64Var(&o.rate, "rate", 0, "cost, mix: operations a second, all connections together (0: without pause)")
	f.DurationVar(&o.duration, "t", 10*time.Second, "cost, mix, latency: how long to measure")
	f.DurationVar(&o.settle, "settle", 0, "wait after -fill (mix), before each phase (cost), or after the sessions are up (folders, idle, latency, people)")
	f.IntVar(&o.fill, "fill", 0, "messages to have in the mailbox before measuring")
	f.IntVar(&o.size, "size", 1024, "size of a message in bytes")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	switch {
	case f.NArg() > 0 || len(o.addrs) == 0 || o.n < 1 || o.users < 1 || o.concurrency < 1 || o.every <= 0 || o.rate < 0:
		return nil, errors.New("-addr is required, counts must be above zero, and only flags are allowed")
	case cmd == "mix" && o.op != "login" && operations[o.op] == nil, cmd == "large" && largeJobs[o.op] == nil,
		cmd == "latency" && o.op != "append" && o.op != "store" && o.op != "deliver":
		return nil, errors.New("unknown -op " + strconv.Quote(o.op))
	}
	return o, nil
}
