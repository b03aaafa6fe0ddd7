package sieve

import "github.com/starling-mail/starling/internal/format/message"

// The budget of a run. A step takes at most about 10 ns.
const (
	maxSteps = 50_000_000
	// maxAllocated limits the bytes of all strings and header fields that a run creates. The
	// texts of the body have their own limit, maxBodyText.
	maxAllocated = 32 << 20

	nodeSteps     = 10              // for a command or a test
	questionSteps = maxSteps / 1000 // for a call of the Host
	scanBytes     = 16              // compared or searched in one step
	decodeBytes   = 2               // parsed or decoded in one step
)

// An exit says how far a command leaves the enclosing blocks.
type exit uint8

const (
	noExit     exit = iota
	exitLoop        // up to the loop at run.breakDepth
	exitScript      // up to the including script
	exitRun
)

// A run is one execution of a script, with the scripts that it includes.
type run struct {
	mail   Mail
	result Result
	// keepCancelled means that an action has cancelled the implicit keep (RFC 5228 §2.10.2).
	keepCancelled bool

	line       int // of the current command or test
	err        error
	exit       exit
	breakDepth int // with exitLoop: the number of loops around the one that ends
	steps      int64
	allocated  int64

	frame    frame
	globals  map[string]string
	flags    string // the internal variable of RFC 5232 §3
	includes includes
	part     *message.Part // of the innermost foreverypart; nil outside of loops

	// The remaining fields keep results that many tests need. They are filled on demand.
	header      header
	structure   *message.Message
	partHeaders map[*message.Part]header
	bodies      bodyCache
	answers     map[question]bool
	regex       regexScratch
}

// A frame has the state that each included script has for itself.
type frame struct {
	script    *Script
	variables []string
	match     match
}

func newFrame(s *Script) frame {
	return frame{script: s, variables: make([]string, s.variables)}
}

// Run returns the actions for a mail. An *Error is a fault of the script, after which the caller
// keeps the mail (RFC 5228 §2.10.6). Any other error is from the Host or from reading the mail.
// With an error, the Result is empty.
func (s *Script) Run(m Mail) (Result, error) {
	r := &run{mail: m, frame: newFrame(s)}
	r.includes.main = s
	s.commands.run(r)
	if r.err != nil {
		return Result{}, r.err
	}
	if !r.keepCancelled {
		r.addImplicitKeep()
	}
	if len(r.result.Copies) > 0 || len(r.result.Redirects) > 0 {
		r.result.Dropped = Origin{} // a discard has only cancelled the implicit keep
	}
	return r.result, nil
}

// abort ends the run with err, unless that is nil. It reports whether the run has failed, now or
// earlier.
func (r *run) abort(err error) bool {
	if r.err == nil {
		r.err = err
	}
	if r.err != nil {
		r.exit = exitRun
	}
	return r.err != nil
}

// fail ends the run with a fault of the script.
func (r *run) fail(format string, args ...any) {
	if r.err == nil {
		r.abort(errorAt(r.line, format, args...))
	}
}

// spend takes steps from the budget, and reports whether the run goes on.
func (r *run) spend(steps int) bool {
	return r.spend64(int64(steps))
}

func (r *run) spend64(steps int64) bool {
	r.steps += steps
	if r.steps > maxSteps {
		r.fail("the script needs too many steps for this mail")
	}
	return r.err == nil
}

// willRead announces that the run reads so many bytes of the mail, and reports whether it goes on.
func (r *run) willRead(bytes int64) bool {
	const largeRead = 128 << 10
	if bytes > largeRead && r.mail.BeforeLargeRead != nil && r.err == nil {
		r.abort(r.mail.BeforeLargeRead())
	}
	return r.err == nil
}

// allocate takes bytes from the budget, with the steps to fill them, and reports whether the run
// goes on.
func (r *run) allocate(bytes int) bool {
	r.allocated += int64(bytes)
	if r.allocated > maxAllocated {
		r.fail("the script needs too much memory for this mail")
	}
	return r.spend(1 + bytes/decodeBytes)
}
