openapi: 3.0.3
info:
  title: Pillarbox
  version: "1"
  description: |
    Accounts, quotas and deleted mail of a Pillarbox store. `pillarbox dashboard` serves this API.

    Each operation names the least role that it needs. A token with domains gets status 403 for every path outside them.
    Responses may gain members. A request with an unknown member is refused.
servers:
  - url: /api/v1
security:
  - token: []
paths:
  /openapi.yaml:
    get:
      operationId: getSpec
      summary: This file (viewer)
      responses:
        "200": {description: The description of the API, content: {application/yaml: {schema: {type: string}}}}
        default: {$ref: "#/components/responses/Error"}
  /token:
    get:
      operationId: getToken
      summary: Describe the token of this request (viewer)
      responses:
        "200": {description: The token, content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}}
        default: {$ref: "#/components/responses/Error"}
  /health:
    get:
      operationId: getHealth
      summary: The health of the store (viewer)
      responses:
        "200": {description: The health, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
        default: {$ref: "#/components/responses/Error"}
  /accounts:
    get:
      operationId: listAccounts
      summary: Search the accounts (viewer)
      description: The list can be 10 minutes old.
      parameters:
        - {name: q, in: query, description: "Words of the path, or an address", schema: {type: string}}
        - name: order
          in: query
          description: The order `quota` lists only the accounts to which a quota applies.
          schema: {type: string, enum: [size, name, quota, trash, growth], default: size}
        - $ref: "#/components/parameters/Offset"
        - $ref: "#/components/parameters/Limit"
      responses:
        "200": {description: One page, content: {application/json: {schema: {$ref: "#/components/schemas/UsageList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /domains:
    get:
      operationId: listDomains
      summary: List the domains that have a quota, the fullest first (viewer)
      parameters:
        - $ref: "#/components/parameters/Offset"
        - $ref: "#/components/parameters/Limit"
      responses:
        "200": {description: One page, content: {application/json: {schema: {$ref: "#/components/schemas/UsageList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /account:
    parameters:
      - $ref: "#/components/parameters/Name"
    get:
      operationId: getAccount
      summary: The present usage and quota of an account or a domain (viewer)
      responses:
        "200": {$ref: "#/components/responses/Usage"}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: createAccount
      summary: Create an account (admin)
      description: An existing account keeps its mail and its owner, and only gets the given limits.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/NewAccount"}}}}
      responses:
        "200": {$ref: "#/components/responses/Usage"}
        "201": {$ref: "#/components/responses/Usage"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: removeAccount
      summary: Move an account into the trash (admin)
      description: A missing account is no error.
      parameters:
        - {name: confirm, in: query, description: Remove it although its trash is off, schema: {type: boolean}}
        - $ref: "#/components/parameters/Wait"
      responses:
        "200": {$ref: "#/components/responses/Ended"}
        "202": {$ref: "#/components/responses/Running"}
        default: {$ref: "#/components/responses/Error"}
  /account/quota:
    put:
      operationId: setQuota
      summary: Set the quota of an account or a domain (helpdesk)
      description: A token with domains cannot set the quota of a domain.
      parameters:
        - $ref: "#/components/parameters/Name"
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/QuotaChange"}}}}
      responses:
        "200": {$ref: "#/components/responses/Usage"}
        default: {$ref: "#/components/responses/Error"}
  /account/rename:
    post:
      operationId: renameAccount
      summary: Rename an account or a domain (admin)
      description: A token with domains must have both domains, and cannot rename a domain.
      parameters:
        - $ref: "#/components/parameters/Name"
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Rename"}}}}
      responses:
        "204": {description: It is renamed.}
        default: {$ref: "#/components/responses/Error"}
  /account/search:
    post:
      operationId: searchMail
      summary: Search the trash and the backups (helpdesk)
      description: When the job is done, `/jobs/{id}/messages` has the messages for an hour.
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Wait"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Search"}}}}
      responses:
        "200": {$ref: "#/components/responses/Ended"}
        "202": {$ref: "#/components/responses/Running"}
        default: {$ref: "#/components/responses/Error"}
  /account/backups:
    post:
      operationId: listBackups
      summary: Compare an existing account with each backup (helpdesk)
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Wait"
      responses:
        "200": {$ref: "#/components/responses/Ended"}
        "202": {$ref: "#/components/responses/Running"}
        default: {$ref: "#/components/responses/Error"}
  /account/restore:
    post:
      operationId: restoreMail
      summary: Restore messages, or a removed account (helpdesk)
      description: Without `search`, the whole trash of the account returns. A removed account that has left the trash returns from its newest backup.
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Wait"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Restore"}}}}
      responses:
        "200": {$ref: "#/components/responses/Ended"}
        "202": {$ref: "#/components/responses/Running"}
        default: {$ref: "#/components/responses/Error"}
  /account/rollback:
    post:
      operationId: rollBack
      summary: Put an existing account back to an earlier time (admin)
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Wait"
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Rollback"}}}}
      responses:
        "200": {$ref: "#/components/responses/Ended"}
        "202": {$ref: "#/components/responses/Running"}
        default: {$ref: "#/components/responses/Error"}
  /account/export:
    post:
      operationId: exportMail
      summary: Write an existing account as a zip of mbox files (admin)
      description: When the job is done, `/jobs/{id}/file` has the zip.
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Wait"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Export"}}}}
      responses:
        "200": {$ref: "#/components/responses/Ended"}
        "202": {$ref: "#/components/responses/Running"}
        default: {$ref: "#/components/responses/Error"}
  /jobs:
    get:
      operationId: listJobs
      summary: List this token's jobs on this server, the newest first (viewer)
      responses:
        "200": {description: The jobs, content: {application/json: {schema: {$ref: "#/components/schemas/JobList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /jobs/{id}:
    parameters:
      - $ref: "#/components/parameters/ID"
    get:
      operationId: getJob
      summary: Poll a job of this token (viewer)
      parameters:
        - $ref: "#/components/parameters/Wait"
      responses:
        "200": {$ref: "#/components/responses/Ended"}
        "202": {$ref: "#/components/responses/Running"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: removeJob
      summary: Delete an ended job of this token, with its messages or its file (viewer)
      responses:
        "204": {description: It is deleted.}
        default: {$ref: "#/components/responses/Error"}
  /jobs/{id}/messages:
    get:
      operationId: listMessages
      summary: The messages that a search has found, the most recently deleted first (helpdesk)
      parameters:
        - $ref: "#/components/parameters/ID"
        - $ref: "#/components/parameters/Offset"
        - $ref: "#/components/parameters/Limit"
      responses:
        "200": {description: One page, content: {application/json: {schema: {$ref: "#/components/schemas/MessageList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /jobs/{id}/file:
    get:
      operationId: getFile
      summary: Download an export (admin)
      parameters:
        - $ref: "#/components/parameters/ID"
      responses:
        "200": {description: The zip, content: {application/zip: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Error"}
components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: From `pillarbox access create`}
  parameters:
    Name: {name: name, in: query, required: true, description: "The path below the mount point, such as example.org/alice", schema: {type: string}}
    ID: {name: id, in: path, required: true, schema: {type: string}}
    Wait: {name: wait, in: query, description: Seconds to wait for the end of the job, schema: {type: integer, minimum: 0, maximum: 300, default: 0}}
    Offset: {name: offset, in: query, schema: {type: integer, minimum: 0, default: 0}}
    Limit: {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
  responses:
    Error: {description: The request was refused or has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    Usage: {description: The account or domain, content: {application/json: {schema: {$ref: "#/components/schemas/Usage"}}}}
    Ended: {description: The job has ended. Only the state `done` means success., content: {application/json: {schema: {$ref: "#/components/schemas/Job"}}}}
    Running: {description: The job is running., content: {application/json: {schema: {$ref: "#/components/schemas/Job"}}}}
  schemas:
    Error:
      type: object
      required: [code, message]
      properties:
        code:
          type: string
          enum: [invalid, unauthorized, forbidden, not_found, conflict, needs_confirmation, too_large, too_many_requests, failed, unavailable]
        message: {type: string}
    Token:
      type: object
      required: [name, role, domains]
      properties:
        name: {type: string}
        role: {type: string, enum: [viewer, helpdesk, admin]}
        domains: {type: array, items: {type: string}, description: Empty for the whole store}
        expires: {type: string, format: date-time}
    Health:
      type: object
      required: [status, summary, problems]
      properties:
        status: {type: string, enum: [ok, warn, error, unknown]}
        summary: {type: string}
        problems: {type: array, items: {$ref: "#/components/schemas/Problem"}, description: Always empty for a token with domains}
    Problem:
      type: object
      required: [code, summary, detail]
      properties:
        code: {type: string, description: Empty if a part of the store does not respond}
        summary: {type: string}
        detail: {type: array, items: {type: string}}
    Usage:
      type: object
      required: [name, used_bytes, used_files, quota_bytes, quota_files, trash_bytes]
      properties:
        name: {type: string}
        used_bytes: {type: integer, format: uint64}
        used_files: {type: integer, format: uint64}
        quota_bytes: {type: integer, format: uint64, description: 0 for no limit}
        quota_files: {type: integer, format: uint64, description: 0 for no limit}
        trash_bytes: {type: integer, format: uint64}
        grown_bytes: {type: integer, format: int64, description: In about a week; absent if it is unknown}
    UsageList:
      type: object
      required: [total, as_of, items]
      properties:
        total: {type: integer, description: How many match}
        as_of: {type: string, format: date-time}
        items: {type: array, items: {$ref: "#/components/schemas/Usage"}}
    QuotaChange:
      type: object
      additionalProperties: false
      description: A limit that is absent stays as it is, and 0 removes it.
      properties:
        quota_bytes: {type: integer, format: uint64}
        quota_files: {type: integer, format: uint64}
        confirm: {type: boolean, description: Accept a limit below the usage}
    NewAccount:
      type: object
      additionalProperties: false
      properties:
        quota_bytes: {type: integer, format: uint64}
        quota_files: {type: integer, format: uint64}
        owner: {type: string, description: "USER or USER:GROUP of the home. The default is Dovecot's user, or else the owner of the directory above. A token with domains may not choose it."}
        confirm: {type: boolean, description: Accept a limit below the usage}
    Rename:
      type: object
      additionalProperties: false
      required: [to]
      properties:
        to: {type: string, description: "The new path, which must not exist"}
    Search:
      type: object
      additionalProperties: false
      description: Each word of a text must occur in its field, in any case.
      properties:
        subject: {type: string}
        from: {type: string}
        folder: {type: string}
        deleted_since: {type: string, format: date-time}
        deleted_until: {type: string, format: date-time}
        trash_only: {type: boolean}
        same_owner: {type: boolean, description: The earlier accounts of this name belong to the same person.}
    Restore:
      type: object
      additionalProperties: false
      properties:
        search: {type: string, description: The ID of a search's job}
        messages: {type: array, minItems: 1, items: {type: integer}, description: The IDs of some of its messages. The default is all.}
        folder: {type: string, description: "Put the messages into the folder of this name, and not into their own."}
        same_owner: {type: boolean, description: The earlier accounts of this name belong to the same person.}
        without_flags: {type: boolean, description: Accept the loss of flags and keywords of which no record is left.}
    Rollback:
      type: object
      additionalProperties: false
      required: [at]
      properties:
        at: {type: string, format: date-time}
        dry_run: {type: boolean}
        confirm: {type: boolean, description: Needed unless this is a dry run}
        keep_settings: {type: boolean}
        without_flags: {type: boolean}
    Export:
      type: object
      additionalProperties: false
      properties:
        at: {type: string, format: date-time, description: Export from the latest backup that is not after this time.}
    JobList:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: "#/components/schemas/Job"}}
    Job:
      type: object
      description: An ended job can have the member that is named after its kind, also if it has failed.
      required: [id, kind, account, state, started]
      properties:
        id: {type: string}
        kind: {type: string, enum: [search, backups, restore, remove, rollback, export]}
        account: {type: string}
        state: {type: string, enum: [running, done, failed, interrupted]}
        started: {type: string, format: date-time}
        ended: {type: string, format: date-time}
        error: {type: string}
        progress: {$ref: "#/components/schemas/Progress"}
        search: {$ref: "#/components/schemas/SearchResult"}
        backups: {type: array, items: {$ref: "#/components/schemas/Backup"}}
        restore: {$ref: "#/components/schemas/RestoreResult"}
        remove: {$ref: "#/components/schemas/RemoveResult"}
        rollback: {$ref: "#/components/schemas/RollbackResult"}
        export: {$ref: "#/components/schemas/ExportResult"}
    Progress:
      type: object
      required: [done, total]
      properties:
        done: {type: integer, format: int64}
        total: {type: integer, format: int64}
    Failure:
      type: object
      required: [path, error]
      properties:
        path: {type: string, description: Empty if it is outside the token's domains}
        error: {type: string}
    SearchResult:
      type: object
      required: [found, backups, gaps, account_removed, needs_same_owner]
      properties:
        found: {type: integer}
        backups: {type: integer, description: How many were searched}
        gaps: {type: array, items: {type: string}, description: "What was not searched, and why. Empty if the search is complete."}
        account_removed: {type: boolean}
        needs_same_owner: {type: boolean}
    MessageList:
      type: object
      required: [total, items]
      properties:
        total: {type: integer}
        items: {type: array, items: {$ref: "#/components/schemas/Message"}}
    Message:
      type: object
      required: [id, folder, from, subject, bytes, received]
      properties:
        id: {type: integer, description: Within its search}
        folder: {type: string}
        from: {type: string}
        subject: {type: string}
        bytes: {type: integer, format: uint64}
        received: {type: string, format: date-time}
        deleted: {type: string, format: date-time, description: For a message in the trash}
        backup: {type: string, format: date-time, description: "For any other, the newest backup that has it"}
        problem: {type: string, description: Why the sender and the subject are unknown}
    Backup:
      type: object
      required: [time, has_account, messages, missing, counted_all, other_owner]
      properties:
        time: {type: string, format: date-time}
        has_account: {type: boolean}
        messages: {type: integer}
        missing: {type: integer, description: Those that the account now lacks}
        counted_all: {type: boolean, description: False if it may have mail that was not counted}
        other_owner: {type: boolean, description: It has an earlier account of this name.}
        error: {type: string}
    RestoreResult:
      type: object
      required: [restored, existing, failed, lost_flags, failures, notes, needs_same_owner, needs_without_flags]
      properties:
        restored: {type: integer, description: Files}
        existing: {type: integer, description: "Skipped, because the account has them"}
        failed: {type: integer}
        lost_flags: {type: integer, description: "Restored, but perhaps without flags or keywords"}
        failures: {type: array, items: {$ref: "#/components/schemas/Failure"}, description: The first 20}
        notes: {type: array, items: {type: string}}
        needs_same_owner: {type: boolean}
        needs_without_flags: {type: boolean}
    RemoveResult:
      type: object
      required: [existed]
      properties:
        existed: {type: boolean}
    RollbackResult:
      type: object
      required: [returned, counts, changes, failures, notes]
      properties:
        reached: {type: string, format: date-time}
        returned: {type: integer, description: Messages}
        counts: {type: object, additionalProperties: {type: integer}, description: "All other changes, by action"}
        changes: {type: array, items: {$ref: "#/components/schemas/Change"}, description: "The first 1,000 of them"}
        failures: {type: array, items: {$ref: "#/components/schemas/Failure"}, description: The first 20}
        notes: {type: array, items: {type: string}}
    Change:
      type: object
      required: [action, path]
      properties:
        action: {type: string}
        path: {type: string, description: Empty if it is outside the token's domains}
    ExportResult:
      type: object
      required: [messages, folders, bytes, failures, skipped]
      properties:
        messages: {type: integer, format: int64}
        folders: {type: integer}
        bytes: {type: integer, format: int64}
        failures: {type: array, items: {$ref: "#/components/schemas/Failure"}, description: The first 20 things that the zip lacks}
        skipped: {type: array, items: {$ref: "#/components/schemas/Failure"}, description: The first 20 links and warnings}
