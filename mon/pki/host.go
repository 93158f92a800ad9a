package pki

// Host is the role of a token for 'pillarbox setup', whose holder chooses to become an admin
// or a client. No certificate has this role.
const Host Role = "host"
