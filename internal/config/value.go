package config

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/textfile"
)

// A Size is a number of bytes. In a file it has the form 512, "64KiB", "64MiB", "10GiB" or "1TiB",
// or with powers of ten "64MB". The value None is written as "none".
type Size int64

// A Count is a number of items. In a file, the value None is written as "none".
type Count int64

// None is the value of a Size or Count that means no limit.
const None = -1

// String formats n as in a configuration file.
func (n Count) String() string {
	if n < 0 {
		return "none"
	}
	return strconv.FormatInt(int64(n), 10)
}

var sizeUnits = []struct {
	suffix string
	factor int64
}{
	{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10},
	{"TB", 1e12}, {"GB", 1e9}, {"MB", 1e6}, {"KB", 1e3}, {"kB", 1e3}, {"B", 1},
}

// ParseSize parses the text form of a Size.
func ParseSize(s string) (Size, error) {
	if s == "none" {
		return None, nil
	}
	number, factor := s, int64(1)
	for _, u := range sizeUnits {
		if rest, ok := strings.CutSuffix(s, u.suffix); ok {
			number, factor = strings.TrimSpace(rest), u.factor
			break
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%q is not a size", s)
	}
	if n > math.MaxInt64/factor {
		return 0, fmt.Errorf("%q is too large a size", s)
	}
	return Size(n * factor), nil
}

// String formats s with the largest binary unit that gives a whole number. ParseSize can read the
// result.
func (s Size) String() string {
	if s < 0 {
		return "none"
	}
	for _, u := range sizeUnits[:4] {
		if int64(s) >= u.factor && int64(s)%u.factor == 0 {
			return strconv.FormatInt(int64(s)/u.factor, 10) + u.suffix
		}
	}
	return strconv.FormatInt(int64(s), 10)
}

// ParseDuration parses a duration in Go's notation, such as "1m30s" or "20ms", or a number of days,
// such as "30d".
func ParseDuration(s string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(s, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 15)
		if err != nil {
			return 0, fmt.Errorf("%q is not a duration", s)
		}
		return time.Duration(n) * 24 * time.Hour, nil
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		return 0, fmt.Errorf("%q is not a duration", s)
	}
	return d, nil
}

// formatDuration formats d so that ParseDuration can read it. It leaves out needless zeros.
func formatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= day && d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}
	s := d.String()
	for _, zero := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(s, zero) {
			s = s[:len(s)-2]
		}
	}
	return s
}

// maxFileValue is the largest size of a file that "file:" can name, in bytes.
const maxFileValue = 64 << 10

func isReference(s string) bool { return strings.HasPrefix(s, "env:") || strings.HasPrefix(s, "file:") }

// fetch returns the value that a string in the configuration stands for. For "env:NAME" and
// "file:PATH" this is the content of the variable or file. Any other string is the value itself.
func fetch(s string) (string, error) {
	if name, ok := strings.CutPrefix(s, "env:"); ok {
		v, ok := os.LookupEnv(name)
		if !ok {
			return "", fmt.Errorf("the environment has no variable %s", name)
		}
		return v, nil
	}
	if path, ok := strings.CutPrefix(s, "file:"); ok {
		text, err := textfile.ReadAtMost(path, maxFileValue)
		if errors.Is(err, textfile.ErrTooLarge) {
			return "", fmt.Errorf("%s is larger than %v", path, Size(maxFileValue))
		}
		return strings.TrimSuffix(text, "\n"), err
	}
	return s, nil
}
