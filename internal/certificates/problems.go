package certificates

import (
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/status"
)

// maxReported limits the certificates in the log and the status, since a pattern may match thousands.
const maxReported = 20

func firstReported[T any](list []T) []T { return list[:min(len(list), maxReported)] }

// A Problem is a reason for which clients refuse a certificate, or will soon.
type Problem struct {
	clientconn.Validity
	Text string
}

func (p Problem) String() string { return p.File + ": " + p.Text }

// Log logs the problem as a warning.
func (p Problem) Log(log zerolog.Logger) {
	log.Warn().Str("file", p.File).Time("until", p.Until).Msg(p.Text)
}

// problems returns the problems of the certificates in use, the most urgent first.
func (set *Set) problems(expiryWarning time.Duration, now time.Time) (list []Problem) {
	state := set.pairs()
	groups := groupByExpiry(state.needed, expiryWarning, now)
	for _, v := range slices.Concat(groups.own, groups.expiring, groups.expired) {
		if isDue(v, expiryWarning, now) {
			list = append(list, Problem{v, DescribeExpiry(v, now)})
		}
	}
	for _, p := range state.usable {
		if warning := p.chainWarning(); warning != "" {
			list = append(list, Problem{p.validity(), warning})
		}
	}
	return list
}

// LogProblems logs the faulty pairs, and the problems of the certificates in use.
func (set *Set) LogProblems(log zerolog.Logger, expiryWarning time.Duration) {
	faulty := set.pairs().faulty
	for _, f := range firstReported(faulty) {
		log.Error().Err(f.err).Str("file", f.Cert).Msg("a certificate cannot be loaded")
	}
	problems := set.problems(expiryWarning, time.Now())
	for _, p := range firstReported(problems) {
		p.Log(log)
	}
	more := max(len(faulty)-maxReported, 0) + max(len(problems)-maxReported, 0)
	if more > 0 {
		log.Warn().Int("not_logged", more).Msg("further certificates have problems, which imapd check-config lists")
	}
}

// Reported names the faulty pairs in the status.
func (set *Set) Problems() (list []status.ReportedProblem) {
	for _, f := range firstReported(set.pairs().faulty) {
		list = append(list, status.ReportedProblem{
			Kind:    status.ReloadFailed,
			Subject: f.Cert,
			Text:    "The certificate " + f.Cert + " cannot be loaded.",
			Cause:   f.err.Error(),
			Impact:  "Its clients get the last good version, or else the default certificate. Other certificates are not affected.",
			Remedy:  `Repair or remove the pair, and reload. "imapd check-config" lists all faulty pairs.`,
		})
	}
	return list
}

// Warnings returns all problems of a configuration in which Check has found no fault.
func Warnings(c *config.Config) []string {
	set, _ := Load(c) // Check reports the error
	list := emptyPatternWarnings(c)
	for _, f := range set.pairs().faulty {
		list = append(list, f.err.Error())
	}
	for _, p := range set.problems(c.TLS.ExpiryWarning, time.Now()) {
		list = append(list, p.String())
	}
	return list
}
