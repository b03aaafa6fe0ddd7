package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/setup/signin"
)

// signInFlags choose how the user reaches the provider.
type signInFlags struct {
	device    bool
	noBrowser bool
	port      uint16
}

func (f *signInFlags) add(cmd *cobra.Command, prefix string) {
	s := cmd.Flags()
	s.BoolVar(&f.device, "device", false, prefix+"sign in by entering a code on any other machine (not at Google)")
	s.BoolVar(&f.noBrowser, "no-browser", false, prefix+"only print the address of the sign-in page")
	s.Uint16Var(&f.port, "redirect-port", 0, prefix+"loopback `port` to which the browser returns (default: any free one)")
	cmd.MarkFlagsMutuallyExclusive("device", "redirect-port")
}

const deviceText = `To sign in as %s, open this page on any machine:

  %s

Enter the code %s there. Waiting...
`

const browserText = `To sign in as %s, open this page in a browser:

  %s

A browser on another machine ends at a page that does not load. Then paste the address
of that page here, and press Enter. Waiting...
`

// signInPrompt returns the prompt that leads the user through a sign-in on the terminal.
func (a *app) signInPrompt(how signInFlags) signin.Prompt {
	return signin.Prompt{
		Device: how.device,
		Port:   int(how.port),
		ShowCode: func(user, page, code string) {
			fmt.Fprintf(a.stderr, deviceText, user, display.Printable(page), display.Printable(code))
		},
		Terminal: func(ctx context.Context, user string) signin.Terminal { return a.signInTerminal(ctx, user, how) },
		Warn:     a.warn,
	}
}

func (a *app) signInTerminal(ctx context.Context, user string, how signInFlags) signin.Terminal {
	return signin.Terminal{
		Show: func(address string) {
			fmt.Fprintf(a.stderr, browserText, user, display.Printable(address))
			if !how.noBrowser {
				openBrowser(address)
			}
		},
		Pasted: readLines(ctx, a.stdin),
		Reject: func(err error) { fmt.Fprintf(a.stderr, "imapd: %v; paste the whole address\n", err) },
	}
}

// readLines returns the lines of r until ctx ends. A read from a terminal cannot be cancelled, so
// its goroutine may last until the next line or the end of the program.
func readLines(ctx context.Context, r io.Reader) <-chan string {
	lines := make(chan string)
	go func() {
		defer close(lines)
		scanner := bufio.NewScanner(r)
		for scanner.Scan() {
			select {
			case lines <- scanner.Text():
			case <-ctx.Done():
				return
			}
		}
	}()
	return lines
}

// openBrowser shows a page in the browser of this machine's desktop, if there is one. Failures do
// not matter, because the user also sees the address.
func openBrowser(address string) {
	program, _, _ := strings.Cut(os.Getenv("BROWSER"), ":") // a list, of which the first will do
	switch {
	case program != "":
	case os.Getenv("SSH_CONNECTION") != "":
		return
	case runtime.GOOS == "darwin":
		program = "open"
	case cmp.Or(os.Getenv("DISPLAY"), os.Getenv("WAYLAND_DISPLAY")) != "":
		program = "xdg-open"
	default:
		return
	}
	go exec.Command(program, address).Run() // a new browser runs until its user closes it
}
