package managesieve

import (
	"bufio"
	"bytes"
	"errors"

	"github.com/starling-mail/starling/internal/format/sievewire"
	"github.com/starling-mail/starling/internal/sieve"
)

const (
	// maxLine limits a line without its literal. Some clients send short scripts as quoted strings.
	maxLine = 16 << 10
	// maxLiteral is the length to which a literal is cut. That suffices to refuse it as too large.
	maxLiteral = sieve.MaxScriptSize + 1
	// maxWords is the length of the longest command: its name and two arguments.
	maxWords = 3
)

// After errLongLine, the beginning of the next command is unknown.
var errLongLine = errors.New("a line is too long")

// readCommand returns the name and the arguments of a command. The buffer of r limits the length of a line.
func readCommand(r *bufio.Reader) ([]string, error) {
	readLine := func() (string, error) {
		line, err := r.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			return "", errLongLine
		}
		return string(bytes.TrimRight(line, "\r\n")), err
	}
	line, err := readLine()
	if err != nil {
		return nil, err
	}
	reader := sievewire.Reader{In: r, ReadLine: readLine, MaxWords: maxWords, KeptLiteral: maxLiteral}
	return reader.Words(line)
}
