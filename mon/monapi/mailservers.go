package monapi

// MailServersReport follows each check of a host's mail servers.
var MailServersReport = declare[MailServerReport, None](Spec{Name: "mail-servers report", Access: AnyClient})

// MailServerReport says why the mail servers of one host would bounce mail during an outage.
type MailServerReport struct {
	Host   string   `json:"host"`
	Faults []string `json:"faults,omitempty"`
}

func (r *MailServerReport) params() []param { return document("report", r) }
