package monitor

import "time"

// A Certificate is one of the server's TLS certificates.
type Certificate struct {
	File  string
	Until time.Time // the end of its validity
	// Warning is how long before the end the log begins to warn.
	Warning time.Duration
}

func collectCertificates(e emitter, list []Certificate) {
	for _, c := range list {
		e.gauge("tls_certificate_expiry_timestamp_seconds",
			"When the certificate in the file expires, in seconds since 1970.",
			float64(c.Until.Unix()), "file", c.File)
		e.gauge("tls_certificate_warning_seconds",
			"How long before this moment the certificate should have been renewed: "+
				"tls.expiry_warning, or a quarter of a shorter life.",
			c.Warning.Seconds(), "file", c.File)
	}
}
