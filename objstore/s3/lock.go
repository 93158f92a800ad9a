package s3

import (
	"encoding/xml"
	"net/http"
	"time"

	"pillarbox/objstore/s3/objects"
)

type lockConfigXML struct {
	XMLName xml.Name     `xml:"ObjectLockConfiguration"`
	Xmlns   string       `xml:"xmlns,attr,omitempty"`
	Enabled string       `xml:"ObjectLockEnabled"`
	Rule    *lockRuleXML `xml:"Rule,omitempty"`
}

type lockRuleXML struct {
	Default struct {
		Mode  string
		Days  *int `xml:",omitempty"`
		Years *int `xml:",omitempty"`
	} `xml:"DefaultRetention"`
}

func (q *request) getLockConfig() error {
	l := q.b.Rec.Lock
	if l == nil {
		return objects.Fail("ObjectLockConfigurationNotFoundError")
	}
	x := lockConfigXML{Xmlns: xmlns, Enabled: "Enabled"}
	if l.Mode != "" {
		x.Rule = &lockRuleXML{}
		x.Rule.Default.Mode = l.Mode
		if l.Days > 0 {
			x.Rule.Default.Days = &l.Days
		} else {
			x.Rule.Default.Years = &l.Years
		}
	}
	return q.answerXML(http.StatusOK, &x)
}

func (q *request) putLockConfig() error {
	var x lockConfigXML
	if err := q.parseXML(&x); err != nil {
		return err
	}
	if x.Enabled != "Enabled" {
		return objects.Fail("MalformedXML")
	}
	l := objects.LockConfig{}
	if x.Rule != nil {
		d := x.Rule.Default
		switch {
		case d.Mode != objects.Governance && d.Mode != objects.Compliance, (d.Days == nil) == (d.Years == nil):
			return objects.Fail("MalformedXML")
		case d.Days != nil && *d.Days <= 0, d.Years != nil && *d.Years <= 0:
			return objects.Fail("InvalidRetentionPeriod")
		}
		l.Mode = d.Mode
		if d.Days != nil {
			l.Days = *d.Days
		} else {
			l.Years = *d.Years
		}
	}
	if q.b.Rec.Versioning != "Enabled" {
		return objects.FailWith("InvalidBucketState", "Versioning must be 'Enabled' on the bucket to apply an Object Lock configuration.")
	}
	q.b.Rec.Lock = &l
	return q.saved(http.StatusOK)
}

// lockHeaders takes what a request says of a new object's lock.
func (q *request) lockHeaders(o *objects.Object) error {
	mode, until := q.r.Header.Get("X-Amz-Object-Lock-Mode"), q.r.Header.Get("X-Amz-Object-Lock-Retain-Until-Date")
	hold := q.r.Header.Get("X-Amz-Object-Lock-Legal-Hold")
	if q.b.Rec.Lock == nil {
		if mode != "" || until != "" || hold != "" {
			return objects.FailWith("InvalidRequest", "Bucket is missing Object Lock Configuration.")
		}
		return nil
	}
	switch {
	case (mode == "") != (until == ""):
		return objects.FailWith("InvalidArgument", "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied.")
	case mode != "":
		t, err := time.Parse(time.RFC3339, until)
		if err != nil || mode != objects.Governance && mode != objects.Compliance {
			return objects.FailWith("InvalidArgument", "The lock's mode or date is not valid.")
		}
		if !t.After(q.now) {
			return objects.FailWith("InvalidArgument", "The retain until date must be in the future.")
		}
		o.Mode, o.Until = mode, t
	}
	switch hold {
	case "", "OFF":
	case "ON":
		o.Hold = true
	default:
		return objects.FailWith("InvalidArgument", "Legal Hold must be either of 'ON' or 'OFF'.")
	}
	return nil
}

type retentionXML struct {
	XMLName xml.Name `xml:"Retention"`
	Xmlns   string   `xml:"xmlns,attr,omitempty"`
	Mode    string
	Until   string `xml:"RetainUntilDate"`
}

// locked is the version of a request about its lock.
func (q *request) locked(action string, perm objects.Permission) (*objects.Version, error) {
	if q.b.Rec.Lock == nil {
		return nil, objects.FailWith("InvalidRequest", "Bucket is missing Object Lock Configuration.")
	}
	v, err := q.theVersion()
	if err != nil {
		return nil, err
	}
	return v, q.b.MayObject(action, v, perm)
}

func (q *request) getRetention() error {
	v, err := q.locked("s3:GetObjectRetention", objects.PermRead)
	if err != nil {
		return err
	}
	if v.Mode == "" {
		return objects.Fail("NoSuchObjectLockConfiguration")
	}
	return q.answerXML(http.StatusOK, &retentionXML{Xmlns: xmlns, Mode: v.Mode, Until: v.Until.UTC().Format(objects.XMLTime)})
}

func (q *request) putRetention() error {
	v, err := q.locked("s3:PutObjectRetention", objects.PermWrite)
	if err != nil {
		return err
	}
	var x retentionXML
	if err := q.parseXML(&x); err != nil {
		return err
	}
	var until time.Time
	if x.Mode != "" || x.Until != "" {
		if until, err = time.Parse(time.RFC3339, x.Until); err != nil || x.Mode != objects.Governance && x.Mode != objects.Compliance {
			return objects.Fail("MalformedXML")
		}
	}
	err = q.b.ChangeObject(q.ctx, v, func(v *objects.Version) error {
		weaker := until.Before(v.Until) || v.Mode == objects.Compliance && x.Mode != objects.Compliance || v.Mode == objects.Governance && x.Mode == ""
		change := weaker || v.Mode == objects.Governance && x.Mode == objects.Compliance
		if v.Mode != "" && v.Until.After(q.now) && change && !(v.Mode == objects.Governance && q.b.Bypass(v)) {
			return objects.FailWith("AccessDenied", "The retention may only become longer.")
		}
		v.Mode, v.Until = x.Mode, until
		return nil
	})
	if err != nil {
		return err
	}
	return q.done(http.StatusOK)
}

type holdXML struct {
	XMLName xml.Name `xml:"LegalHold"`
	Xmlns   string   `xml:"xmlns,attr,omitempty"`
	Status  string
}

func (q *request) getLegalHold() error {
	v, err := q.locked("s3:GetObjectLegalHold", objects.PermRead)
	if err != nil {
		return err
	}
	x := holdXML{Xmlns: xmlns, Status: "OFF"}
	if v.Hold {
		x.Status = "ON"
	}
	return q.answerXML(http.StatusOK, &x)
}

func (q *request) putLegalHold() error {
	v, err := q.locked("s3:PutObjectLegalHold", objects.PermWrite)
	if err != nil {
		return err
	}
	var x holdXML
	if err := q.parseXML(&x); err != nil {
		return err
	}
	if x.Status != "ON" && x.Status != "OFF" {
		return objects.Fail("MalformedXML")
	}
	if err := q.b.ChangeObject(q.ctx, v, func(v *objects.Version) error { v.Hold = x.Status == "ON"; return nil }); err != nil {
		return err
	}
	return q.done(http.StatusOK)
}
