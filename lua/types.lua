---@meta
-- types.lua - every type that crosses a room, and every primitive of core.*: for editors and for
-- the reference manual.  A spec compares it with what is registered.
--
-- Conventions.  Seconds are numbers; `now` is the wall clock (Unix time), `clock` the monotonic one.
-- Ids of members and clusters are decimal strings of an unsigned 64-bit number.  A caller's bug
-- raises; the world failing returns nil, message, code.
-- SPDX-License-Identifier: MIT

---@alias Code "timeout"|"refused"|"unreachable"|"dns"|"tls"|"auth"|"denied"|"missing"|"conflict"|"throttled"|"http"|"parse"|"io"|"quorum"|"gate"|"spawn"|"cancelled"|"usage"|EngineCode
---@alias EngineCode "decrypt"|"displaced"|"full"|"unarchived"  no script sees or returns these
---@alias Id string decimal, unsigned 64 bits

---@class Instance             a machine, as the provider tells of it
---@field id string
---@field name string
---@field addresses table<string, string>  private_v4 private_v6 public_v4 public_v6 hostname
---@field other_addresses table<string, string[]>?  further IP addresses of each kind, best first; the one that its member uses replaces that in `addresses`
---@field address_advice table<string, string>?  for each kind of address that the provider had to guess, how to choose one
---@field by_hostname boolean? its URLs use addresses.hostname, unless etcd.address is a function
---@field zone string
---@field region string
---@field launched number      Unix time, 0 unknown
---@field since number         Unix time since when it is in its state, 0 unknown
---@field tags table<string, string>
---@field state "booting"|"live"|"leaving"|"dead"|"unknown"
---@field surplus boolean?     it is leaving because its group has shrunk, so nothing replaces it
---@field why string?          what makes it so, for messages: "has no tag role"; one that is leaving or unknown for such a reason leaves a name or an address that another has as well to that one
---@field etcd_name string?    derived by facts.lua: the member name that this machine would use
---@field peer_url string?     derived by facts.lua, canonical; nil without an address
---@field client_url string?   derived by facts.lua
---@field member Id?           derived by facts.lua: the member of U that runs there

---@class Inventory
---@field self string?         instance id
---@field instances Instance[] sorted by id
---@field desired integer?
---@field complete boolean
---@field why string?          what shows that it is not complete
---@field gone "dead"|"unknown"  what absence from a complete, settled list means
---@field lag number           seconds that the list may trail the truth
---@field source string
---@field size_setting string?  what sets the number of instances, if raising it brings removed ones back with their data
---@field former_volumes string[]?  volumes of instances that were scaled away, which may hold a cluster's data
---@field scaled_away Id[]?    members of ask.missing whose instances a scale-down has removed
---@field read number          clock when this list was read; set by facts.lua
---@field same_since number    clock of the first of the unbroken run of equal reads; settled when read - same_since >= lag
---@field resolved table<string, string[]>?  addresses of the host names in peer URLs; one that could not be resolved is left out
---@field forgotten string[]?  names of ask.missing whose machines were asked for in this read, and which the provider does not know any more; one that it cannot tell of is not among them

---@class Ask                 what a provider is told
---@field missing Member[]    members of U, else founders of this disk's founding, for whose name or address no booting or live machine was listed
---@field deadline number     clock at which the run ends
---@field acts boolean?       set while this node bootstraps, joins or starts; without it a provider must change nothing
---@field address string?     the IP address that this node's etcd last had, if a local interface still has it
---@field part boolean?       this machine need not be in the list, which is a part of another or is read on any host: inventory { self = false }
---@field standby boolean?    this node never joins; `inventory.own` then lets it be missing from the list

---@class Member
---@field id Id
---@field name string          "" before its first start
---@field peer_urls string[]   canonical, those that can be asked
---@field advertised string[]?  its peer URLs as etcd has them, where these differ
---@field client_urls string[]
---@field learner boolean
---@field started boolean      it has published client URLs
---@field instance string?     derived by facts.lua: instance id

---@class Answer               of the roll call, as the other machine said it
---@field name string
---@field data "empty"
---@field cluster_id Id?       nil where the wire has null
---@field claim Id?
---@field ready boolean
---@field counts string[]

---@class TlsFailure
---@field kind "untrusted"|"invalid"|"refused"|"failed"|"closed"  the server's certificate is from an unknown CA, or is
---otherwise invalid; it refused ours; either side cannot use its files; it closed the connection after the handshake
---@field why string

---@class Probe                what one address answered; made by core.etcd alone
---@field progress RaftProgress?  only during `recover`
---@field key string           the target's key; a learnt target's is its peer URL
---@field name string?         the name that the list gives for this address
---@field peer_url string
---@field client_url string?
---@field verdict "quorum"|"learner"|"no-quorum"|"founding"|"waiting"|"refused"|"unknown"
---@field why string           reason, a sentence part; "" where the verdict says all
---@field code Code?           of an "unknown": what kind of failure, the gravest of both ports (tls, auth, http, parse before timeout)
---@field peer_connect_error Code?  with verdict "unknown" or "no-quorum": why no TCP connection to that port was made
---@field client_connect_error Code?
---@field peer_tls TlsFailure?  with any verdict, since one port can fail while the other responds
---@field client_tls TlsFailure?
---@field login boolean?      etcd is up and wants a login, or a newer one
---@field serving boolean?    with verdict "no-quorum": the client port responds
---@field blocked BlockedListener?  of the local etcd, with any verdict: it accepts no new clients there
---@field stalled boolean?    with verdict "unknown": the peer port failed, and the client port accepts but never responds
---@field cluster_id Id?       of an etcd that answered
---@field member_id Id?        which member answered, where it said so or its peer URL tells
---@field members Member[]?    the list that this node gave
---@field leader Id?
---@field version string?      etcd's own, "3.4.23"
---@field healthy boolean?      unknown for want of its gateway's list: it calls itself healthy, and the list is its peer port's
---@field downgrading boolean?  its cluster is on its way to an older version
---@field cluster_version string?  "3.4.0"; nil undecided or not asked
---@field api string?          "/v3" "/v3beta" "/v3alpha" "/v2": where it takes changes
---@field applied integer?     raft's applied index
---@field raft_index integer?  Raft commit index; also known without quorum
---@field revision integer?    of the keyspace
---@field data_set integer?    set by facts/data_sets.lua if another etcd has this cluster ID, but separate data
---@field unrelated boolean?   it has the cluster ID of this node's data, but has never known its member
---@field outvoted boolean?    a majority of the voters agrees, and holds other data than this member
---@field disputed boolean?    its data differs from another member's, and no majority settles that
---@field behind boolean?      it is disputed, and has a lower revision than another member at the same index
---@field digest string?       HashKV with the revisions that it covers; only after comparison.hashes
---@field peers table<Id, true>?  the members that it is connected to; only before a disruption
---@field db_size integer?     database size in bytes
---@field db_size_in_use integer?  the same without free pages
---@field quota integer?       space quota in bytes; only for policies.rules.defrag under an alarm, like the next
---@field compactions integer?  finished since etcd started
---@field passed_over integer? a database has applied up to this entry already, and this etcd's log, which was cut short, is not there yet: new writes are silently ignored
---@field alarms Alarm[]?     alarms of the cluster that this node knows of; nil without one, and where it does not tell
---@field responder string?    with verdict "unknown": the name in a roll call response, which is not `name`
---@field incomplete IncompleteData?  that the node's supervisor reports instead of starting etcd
---@field answer Answer?       with verdict "waiting"
---@field sent number          clock of the first question
---@field at number            clock of the last answer
---@field learnt boolean?      true when the address came out of another's answer

---@class IncompleteData
---@field cluster_id Id
---@field revision integer  of its database
---@field committed integer?  the index of its database, if the WAL ends before that
---@field applied_term integer?  see DataDir

---@class Alarm                that etcd has raised, until somebody clears it
---@field alarm string         "NOSPACE" "CORRUPT", or a newer one
---@field member_id Id?        of the member that it is about; nil where etcd names none

---@class Claim                what this disk has been promised to become
---@field kind "founding"|"join"
---@field cluster_id Id
---@field member_id Id
---@field token string?        founding
---@field list Founder[]?      founding
---@field backup RestoreBackup?  founding: the cluster is restored from it

---@class Founder              one line of an initial cluster, list sorted bytewise by name
---@field id Id?               of founders that a log names
---@field name string
---@field peer_urls string[]   canonical

---@class DataDir
---@field state "empty"|"member"|"damaged"|"unknown"|"hidden"
---@field why string           for damaged and unknown
---@field advice string?       unknown: what to do, if a volume or a record of the last start is missing
---@field steps string[]?      the same as a list
---@field path string?
---@field cluster_id Id?
---@field member_id Id?
---@field unused boolean       the log holds nothing but the bootstrap entries of its founding list
---@field blank boolean?       the member joined a cluster, and has received nothing from it
---@field incomplete string?   why a stopped member must not start, although `recover` can use its data
---@field applied_term integer?  with `incomplete`: the term of the entry `applied`, from etcd 3.5 on
---@field standalone string?   the member's peer URL, if etcd is stopped and the data lists no other member
---@field trial StartTrial?    of hidden data: the journal's, or an empty table
---@field staged boolean?      the claim's backup is downloaded and ready to install
---@field used boolean?        the log holds more than that: known while etcd runs as well
---@field founders Founder[]?  those that the log's first entries name; of an unused log all of them
---@field locked boolean       another process holds the lock of the database: an etcd, or a tool that changes it
---@field applied integer?     index of the last entry that the database has applied, 0 without a database; nil: not to be read
---@field claim Claim?         only where there is no log, or one in which etcd was killed before it had saved anything
---@field claimed number?      wall clock when that was written
---@field misconfigured boolean?  damaged, but a wrong path or a missing volume would explain it
---@field interrupted boolean?  empty: etcd created its database and stopped before it had a WAL
---@field elsewhere string?    another directory, with data that clients have written to an etcd of this machine; only where this one is empty
---@field unverified string?   empty: the error of a read that could have shown data elsewhere
---@field unready string?      why the newer etcd that would start here must not start on it yet, though the cluster works
---@field read number          clock when it was read

---@class Me
---@field id string?           instance id
---@field name string?         member name
---@field address string?
---@field own string?          where `address` is a host name: the address of this machine at which its etcd listens
---@field peer_urls string[]   canonical
---@field client_urls string[]
---@field token string         as configured
---@field addresses string[]?  of this machine: the provider's, the interfaces', those of its own names
---@field uncovered string?    why its certificate would not do at its peer URL
---@field no_certificate string?  why etcd.tls.issue could not provide a usable certificate
---@field etcd_version string? what the binary says
---@field running Running?     an etcd that answers on my own ports, understood or, with my data locked, not
---@class Running
---@field cluster_id Id?       nil: it has not said yet
---@field member_id Id?

---@class Cluster
---@field id Id
---@field members Member[]     of the witness that has applied most
---@field lists Member[][]     of every witness with verdict quorum, that one included
---@field leader Id?
---@field quorum boolean       some member gave verdict quorum
---@field strong boolean       a majority of the voters, me not among them, gave it themselves
---@field version string?      cluster version
---@field disputed boolean?    the data of one of its members is disputed
---@field witnesses string[]   keys of the probes that told of it
---@field endpoints string[]   client URLs of those with verdict quorum, learners and outvoted members left out; the leader's first
---@field origin TimelineRecord?  only for `status` and `diagnose`
---@field alarms Alarm[]       every alarm that a witness knows of, by kind and member
---@field api string?

---@class Founding             L and what etcd will compute from it
---@field list Founder[]       all booting or live instances, me included
---@field token string
---@field cluster_id Id
---@field member_id Id         mine

---@class Heard                what one other machine said in this run
---@field empty Answer?        the first answer for this L that allows a claim: empty, same cluster_id, counts without me
---@field last Answer?         the last answer for this L; nil after L changed
---@field proof Answer?        the last answer to a question sent after my withdrawal: empty, counts without me
---@field proof_sent number?   clock when that question was sent
---@class RollCall             what the roll call knows; all of it from this run
---@field cluster_id Id?       the L that `empty` and `last` are about
---@field heard table<string, Heard>  by member name
---@field withdrawn number?    clock since when this machine answers ready:false, its claim being for another list

---@class Approval
---@field member Id
---@field granted boolean
---@field reason string?       why the last call denied it

---@class Facts
---@field successor {id: Id, command: string, lasting: boolean, pending: boolean?}?  the cluster that replaced this data's, how to join it, whether it has had quorum, and whether the local etcd may still be electing a leader
---@field ancestry table<Id, Id[]>?  what each visible cluster replaced, by the timeline records; only if there are several
---@field twin string?         the peer URL at which another etcd was last seen as this stopped member
---@field superseded_by Id?    the successor that the state directory records
---@field order OrderFacts?    the order that keeps this data stopped; its successor is also superseded_by
---@field forks Id[]?          the successors beside which this data's cluster is recorded to have had quorum; set with `ancestry`, like the next three
---@field began table<Id, number>?  Unix time when each visible cluster began
---@field quorum_at number?    Unix time when this node last saw its cluster with quorum
---@field quorum_lost number?  seconds since it lost that
---@field fork Fork?           a related cluster that has quorum, although neither replaced the other
---@field repair RepairFacts?  only while a repair is being decided
---@field recovery RecoveryFacts?  only during `recover`
---@field now integer        Unix time, whole seconds, as os.date wants it
---@field clock number         set again right before the gate
---@field me Me
---@field inventory Inventory?
---@field inventory_why string?
---@field probes table<string, Probe>  by instance id, else by peer URL
---@field clusters Cluster[]   every cluster id seen, those with quorum first
---@field cluster Cluster?     U: the one with quorum; nil where none or two
---@field data_dir DataDir
---@field founding Founding?   nil while the list is unknown
---@field found "rollcall"|"refused"
---@field refused_since number?  clock since when all others refuse on a settled list (found = "refused")
---@field roll_call RollCall
---@field marker Marker?       only with data empty or hidden; nil: there is none, or it is unknown
---@field marker_tag string?   of the version that was read, for a conditional write
---@field marker_configured boolean  the policy has a marker
---@field marker_unknown string?  why it could not be read: it is not known then whether there is one
---@field marker_named boolean?  that message already says that it is about the bootstrap marker
---@field backups BackupFacts?  only without data and without a cluster to join; nil: the policy has no store
---@field previous_cluster {evidence: string, advice: string, steps: string[]}?  why a cluster may have existed before, and what to do
---@field restore RestoreFacts?  with backup.restore = "auto", if the store has a backup and no cluster has quorum
---@field restore_command string?  set with previous_cluster: the command that restores a backup
---@field unproven Unproven?  only without data
---@field unrecognizable {detail: string, advice: string, passing: boolean}?  a replacement for this running member would not join
---@field partial_list PartialList?  only without data, if the instance list lacks a running voter of `cluster`
---@field rebootstrap boolean?  the policy or --override disables the rule previous-cluster
---@field desired integer?     the policy's size, else the inventory's
---@field promoter boolean     somebody is announced who promotes learners
---@field approvals Approval[]?  the results of the policy's `approve`; nil if this run does not call it
---@field journal Journal
---@field history Step[]       of this run, oldest first
---@field turn integer         of this run, from 1; an early pass repeats the last number
---@field quick boolean?       no more was asked than a start needs; all is asked before another plan counts
---@field electing boolean?     a cluster shows no quorum, and so briefly that it may be electing a leader
---@field unfinished_restore UnfinishedRestore?
---@field damaged DamagedData?
---@field paused boolean       a file `pause` in state_dir, or it is not known
---@field pause_unknown string?  why it is not known
---@field pending_restart string[]?  for `status`: what a restart of the local etcd would change
---@field maintenance string?  for reports, if a voter is down: the operation that holds the cluster-wide lock
---@field resize boolean?      keep.resize is set
---@field supervised boolean?  the pass is a supervisor's, beside its running etcd
---@field keeps boolean?       etcd runs here, and this machine does the housekeeping (supervise): the policy may remove dead members and promote learners
---@class Marker               of the cluster once founded here, kept outside the machines
---@field cluster_id Id
---@field token string
---@field list Founder[]
---@field founder string       name of the machine that reserved it
---@field time integer         Unix time of that
---@field confirmed boolean    the cluster had quorum
---@class MarkerStore          the policy's `marker`: where it is kept.  Both functions may wait, until ask.deadline by task.now().
---@field read fun(ask: {deadline: number}): Marker|false|nil, string?, Code?  marker, tag | false: there certainly is none | nil, message, code: unknown
---@field write fun(marker: Marker, tag: string?, ask: {deadline: number}): string|nil, string?, Code?  tag of what was written | nil, message, code; "conflict" when there is a marker (tag nil), or the newest is not that of the tag
---@class BackupStore          where backups are kept.  All of its functions may wait.
---@field what string          for messages: "s3://BUCKET/PREFIX"
---@field list fun(): string[]|nil, string?, Code?  the names of all files there
---@field get fun(name: string): Parts
---@field put fun(name: string, read: Parts): true|nil, string?, Code?  the file is there when `read` has come to its end, and not at all where it fails
---@field remove fun(name: string): true|nil, string?, Code?
---@alias Parts fun(least: integer?): string?, string?, Code?  gives the next part of a file, of so many bytes or more unless it is the last; nil at its end
---@class Backup               what stands beside a snapshot, in the file NAME.json
---@field cluster_id string    hex
---@field revision integer     that the snapshot has at least
---@field version string       of the etcd that gave it
---@field sha256 string        of the file, hex
---@field size integer         bytes
---@field members {id: string, name: string, peer_urls: string[]}[]
---@field taken integer        Unix time
---@field data_dir string?     of the node that took it
---@class Stored               a backup, as its files' names tell of it
---@field name string
---@field cluster_id string    hex
---@field revision integer
---@field at integer           Unix time
---@field whole boolean        its snapshot and what describes it are both there
---@field db boolean?          NAME.db exists
---@field json boolean?        NAME.json exists
---@field corrupt boolean?     NAME.corrupt exists
---@field meta BackupMetadata?  this and the following fields are set only in a History
---@field problem string?      why there is no `meta`
---@field opaque boolean?      its metadata is unreadable or in a newer format, rather than damaged
---@field peer_urls string[]?  of its members
---@field timeline string?     the name of its timeline
---@class StartTrial           with hidden data, a start without peers by a node that was new to the cluster
---@field member_id Id?
---@field name string?         of that member at the time
---@field instance string?     this node's ID
---@field quorum boolean?      the cluster had quorum
---@class Journal              this machine's memory over runs; a help, never a proof
---@field dead_since table<Id, {at: number, word: boolean, cleared: table<string, true>?}>  since when a member's machine is seen dead; by the provider's own word or by absence
---@field pending_since table<Id, number>  since when a learner that never started is seen
---@field revived table<Id, true>?  members that responded after they were reported gone
---@field clock_offset number?  the wall clock minus the monotonic clock, while a timer runs
---@field asked_remove {cluster_id: Id, member_id: Id, name: string?}[]
---@field clusters Id[]        clusters that this machine has been started for
---@field seen Id?             the cluster that it saw with quorum last
---@field member Id?           with hidden data, the member for which this node last configured etcd
---@field trial StartTrial?
---@field asides {path: string, why: string, at: number}[]
---@class Step
---@field action string
---@field member Id?
---@field ok boolean
---@field rule string?         refused by the gate
---@field message string?
---@field clock number
---@field turn integer

---@class Plan
---@field action "claim"|"new"|"restore"|"add"|"remove"|"promote"|"update"|"aside"|"start"|"standby"|"wait"|"fail"|"retire"|"leave"  leave: of the verb alone, no policy's
---@field reason string        one sentence for a person
---@field member Id?           of remove, promote, update, leave
---@field own boolean?         remove, leave: my own slot
---@field learner boolean?     add
---@field members Founder[]?   claim, new
---@field exec string[]?       standby: what run becomes once the outputs are written; without it run ends with 0
---@field exit integer?        fail: 5 for two clusters, default 4; wait: the status at the deadline, default 3
---@field advice string?       wait, fail, start: what an operator can do; sdk.plan.steps returns it as a list
---@field fault string?        fail: the reason without its advice; not read from a script
---@field cause string?        wait, fail: the cause code of the problem behind it
---@field warn boolean?        it is logged as a warning
---@field symptom boolean?     wait: the cause is unknown; not read from a script
---@field row integer?         of steady's plans: the row of the decision table, for diagnose to name it
---@field waiting_for {instance: string, why: string}[]?  wait
---@class Allowed              what permit:take returns
---@field backup RestoreBackup  only of the claim and the restore of a backup
---@field action string
---@field cluster_id Id?
---@field member_id Id?        remove, promote, update, leave: whose; claim, new, start: mine where known
---@field learner boolean
---@field without_peers true?  start: the initial cluster must list only this node
---@field peer_urls string[]   add, update: mine
---@field members Founder[]?   claim, new, reserve: the founding list
---@field token string?        claim, new, reserve
---@class Refusal              of the gate
---@field rule string
---@field message string       what was seen, and what to do
---@field standalone boolean?  the message also says what cannot be done
---@class Turn                 what is made of one look; see reconcile/reconcile.lua
---@field facts Facts
---@field plan Plan
---@field action string        what the permit is for: the plan's action, or `reserve` where that has to come first
---@field permit Permit?       what the gate allowed; nil: it refused
---@field refusal Refusal?
---@field eviction Plan?       the removal that `approve` must grant; until it has, `plan` is a wait
---@field proposed Plan?       by the policy, unless it failed
---@field amendments AppliedAmendment[]?  in order; nil if the plan is as the policy proposed it
---@field final boolean        the plan is permitted, and a run ends in it

---@class Via                  how the members of a cluster are asked through their gateway
---@field endpoints string[]   client URLs, in the order in which they are tried
---@field api string           "/v3"
---@field tls Tls?
---@field login table?         etcd/login.lua's
---@field data_dir string?     of this node, which a backup records
---@field wal string?          this node's WAL directory, which a backup may compare with the archive
---@field probes table<string, Probe>?  of the last pass
---@field routine boolean?      its writes recur in an idle cluster, so etcd/quiet.lua treats them as reads

---@class Notice               that a machine is about to end
---@field at number?           Unix time of the end; nil: it may never come, and the machine stays a member
---@field why string
---@field done (fun(): true?, string?)?  is told when the machine has left, and may end; may wait. Repeated after true, "early"
---@field approve (fun(): any)?  lets a restart begin early; called if the other voters have quorum and one of them leads
---@field busy (fun(): any)?   holds the end back a little longer; may wait
---@field deadline number?     Unix time at which the instance stops even if `busy` holds it
---@field returns boolean?     the machine is only put away, and comes back when it is needed
---@field since number?        clock since when the end is near, and the member is to leave
---@field finished boolean?    `done` was called, and need not be called again
---@field quorum_hold NoticeGroup?  only from Auto Scaling, whose hook can be held while quorum needs the member
---@field needed number?       clock when quorum last depended on the member
---@field handed boolean?      the leadership was moved for it

---@class LastBackup           of the cluster
---@field taken integer        Unix time
---@field size integer?        bytes; nil: it was found, and not taken by a keeper
---@field name string?

---@class Seat: Lease          the coordinator election, see etcd/election.lua
---@field offer Lease          the key of a node that offers to take over
---@field lost "store"|"list"|nil  the coordinator cannot use the backup store, or get the instance list
---@field backs_up boolean?    with `lost`: the coordinator's policy has the key `backup`
---@field intent string        the key of the intent record, in base64
---@field holder string?       name of the machine that was seen to have it
---@field backup LastBackup?   the newest that this node knows of
---@field published LastBackup?  the last one that this node wrote to the key

---@class Permit               userdata
local Permit = {}
--- What was allowed, once; a second call, or another action, raises.
---@param action string
---@return Allowed
function Permit:take(action) end

---@class Survivor             of a cluster without quorum
---@field name string
---@field client_url string?
---@field member_id Id?
---@field mine boolean         this machine
---@field revision integer?    as its etcd reports it; the next two come only from its client port
---@field applied integer?
---@field term integer?
---@field why string?          why it is silent
---@field log {term: integer, index: integer, committed: integer?}?  of this machine alone

---@class Restoration          the commands that make a lost cluster anew
---@field token string
---@field file string          of the snapshot
---@field cluster_id Id        of the new cluster
---@field snapshot string[]
---@field machines {name: string, commands: string[]}[]

---@class Exchange             with the outside; see recording/exchanges.lua
---@field kind "http"|"etcd"|"command"|"file"|"dns"
---@field ask table            whom, and what
---@field answer table         what came; `message` and `code` where nothing did
---@field began number         clock
---@field ended number
---@class Span                 a bar of a timeline
---@field row string
---@field kind "probe"|"change"|"wait"|"response"|"failure"
---@field from number          clock
---@field to number
---@field text string
---@field label string?
---@class Recording            as recording/replay.lua reads it from a directory
---@field format 1
---@field version string       of the program that made it
---@field verb string
---@field policy string        its file below the directory
---@field path string          that file's path then
---@field args table
---@field files {file: string, path: string}[]  below the directory, and where it was then
---@field exit integer?        nil: it was killed
---@field [string] any         the other keys of recording.json, and `texts`: the files by their original path
---@field turns {turn: integer, clock: number, now: integer, facts: Facts, plan: Plan?, rule: string?, message: string?}[]

---@class Words                 of testing.facts: a world in a few words; docs/guides/testing.md has all of them
---@field me string             the name of this machine
---@field machines table<string, string|table>  by name its state, or fields of an Instance; "gone": it was there, and is no longer listed
---@field members (string|{name: string, learner: boolean?, started: boolean?})[]?
---@field answers table<string, string|table>?  by name a verdict, or fields of a Probe
---@field disk string|table|nil  a state, or fields of DataDir
---@field desired integer?
---@field now integer?          as testing.at gives it
---@field list table?           other fields of the Inventory
---@field etcd table?           the policy's key
---@field finish boolean?       the policy's key
---@field found string?         the policy's key

---@class Config               what templates and exec receive
---@field role "member"|"standby"
---@field state "new"|"existing"|nil
---@field name string?
---@field pairs {[1]: string, [2]: string}[]  ETCD_* in the order of the contract; none of a standby
---@field env table<string, string>  the same by name; of a standby what a proxy is told: ETCD_PROXY and the initial cluster, from etcd 3.6 on ETCD_GATEWAY_ENDPOINTS
---@field initial_cluster Founder[]
---@field endpoints string[]   client URLs of the members
---@field cluster_id Id?
---@field member_id Id?
---@field version string?
---@field assumed_version boolean?  `version` is only that of a sample node
---@field exec string[]?       the words of the policy's exec, as far as they are known; of a member only
---@field exec_why string?     why they are not
---@field image string?        etcd.image
---@field wal_dir string?      the separate WAL directory, from etcd.extra, exec or the environment
---@field claimed number?      when the claim was written, if the first start of this member is left to an output
---@field drop_ins table<string, string[]>?  for an output named *.service, the commands of its drop-ins by key
---@field job JobContext?      for an output with a start guard

---@class JobContext           what `run` has found out about a generated job's node
---@field resolved_wal string? the WAL directory without symbolic links
---@field volume string?       the mount point of the volume that holds the WAL
---@field wal_volume boolean?  that volume does not hold the data directory
---@field in_fstab boolean?    that volume is mounted at boot, and not by the job
---@field requires_volume boolean?  that volume must be mounted, at boot or by a drop-in, before etcd's command runs
---@field plain_directory boolean?  the data directory is no symbolic link
---@field link_volume string?  otherwise, the mount point of the volume that holds the link
---@field awaits_link boolean? the job mounts that volume in a way that a fence would defeat
---@field requires_link boolean?  a drop-in does so, before etcd's command runs
---@field own_peers boolean?   etcd may get its peers from elsewhere than the guard's variables
---@field mounts_unfenced boolean?  the job mounts the volume in a way that a fence would defeat
---@field copies boolean?      the job may copy, move or link the data into place
---@field drop_in_restores boolean?  a drop-in's ExecStartPre= may restore a snapshot, and `fences_again` is set
---@field restore_reads_peers boolean?  it may pass ETCD_INITIAL_CLUSTER to that command
---@field needs_database boolean?  the WAL lacks keys of the database, which the job sees whenever it sees the rest
---@field data_volume string?  with `needs_database`: the mount point of the data directory, if the WAL is elsewhere
---@field data_in_fstab boolean?  that volume is mounted at boot, and not by the job
---@field drop_in_mounts_data boolean?  a drop-in mounts it, before etcd's command runs
---@field fences_again boolean?  the guard must run once more, after the drop-ins' ExecStartPre=

---@class Want                 what a registrar is to make known
---@field cluster_id Id        of the cluster with quorum
---@field name string          etcd.token, as configured: what people call this cluster
---@field replaces Id[]        the clusters that it replaced and that no longer run; their entries are its own
---@field members Voter[]      those that said in this look that they work, by name; never empty
---@field silent Voter[]       those that did not
---@field instances Instance[] all that the provider lists; empty where it is silent
---@field client_port integer
---@field peer_port integer
---@field client_scheme string
---@field peer_scheme string
---@field held string?         why the next machine must not be replaced now; nil: it may be
---@field dry boolean          compare only, change nothing
---@field deadline number      clock; nobody waits longer
---@class Voter
---@field id Id
---@field name string
---@field instance string?     instance id, where the provider lists it
---@field address string?      IP address at which clients reach it
---@field addresses table<string, string>  the instance's
---@field zone string
---@field state string         the instance's
---@field client_urls string[]
---@field peer_urls string[]
---@class Registration         what a registrar found and, unless want.dry, has made of it
---@field what string          "route53 etcd.prod.example.com"
---@field values string[]      registered now
---@field wanted string[]      what should be
---@field changed boolean      it was changed; with want.dry, it would have been
---@alias Registrar fun(want: Want): Registration|nil, string?, Code?  may wait
---@class Registered           what came of one registrar
---@field what string          its own word, else "register[1]"
---@field ok boolean
---@field why string           "" when ok
---@field code Code?
---@field advice string?       only if its launch hook does not exist
---@field changed boolean
---@field values string[]
---@field wanted string[]

---@class Event                what the policy's `on` is told
---@field kind "plan"|"change"|"refusal"|"output"|"restore"|"repair"|"rollout"|"upgrade"|"backup"|"fork"
---@field node string?         this node's name, in the supervisor's events
---@field backup string?       of "restore": the name
---@field revision integer?    of "restore"
---@field age integer?         of "restore": seconds since the backup was taken
---@field action string
---@field reason string
---@field member Id?
---@field rule string?         of a refusal
---@field message string?
---@field register (fun(): true|nil, string?)?  of "output"; (waits) registers at once those who are healthy now

-- What a policy file means after config/validate.lua has checked it and filled in defaults.
---@class Policy: PolicyKeys
---@field path string
---@field warnings string[]    about settings that have no effect
---@field last_good LastGood?  set if this policy only repeats that launch
---@field plaintext string?    the warning about ignored TLS settings, which forbids a bootstrap
---@field default_output boolean?  neither the file nor --output names an output
---@field checksum string?    of the policy file and its arguments
---@field inherits boolean?    it uses `inherited.etcd`, so etcd has settings in its own environment
---@field args table?          the --set values and arguments that it was loaded with
---@field search string[]?     the --path directories that it was loaded with
---@class IssueSettings: IssueKeys
---@field registered string[]  what the policy's registrars publish

-- Generated from lua/config/schema.lua by make docs. Do not edit.
---@class PolicyKeys
---@field approve (fun(plan: Plan, facts: Facts): boolean?, string?)?  asked before an eviction
---@field backup BackupSettings?
---@field decide fun(facts: Facts): Plan
---@field discover fun(ask: Ask): Inventory?, string?, Code?
---@field etcd PolicyEtcd
---@field exec string[]|function|nil
---@field finish boolean?
---@field found "rollcall"|"refused"
---@field interval number  seconds
---@field keep PolicyKeep
---@field marker MarkerStore?
---@field notice (fun(): Notice?, string?, Code?)|false|nil  nil: the provider's own
---@field on fun(event: Event)?
---@field output {path: string, mode: string?, owner: string?, reload: string[]?, template: string|function}[]  sorted by path
---@field rebootstrap boolean?  an empty cluster may replace a previous one
---@field register Registrar[]?
---@field size integer?
---@field state_dir string
---@field timeout number  seconds
---@field upgrade {from: string}?
---@class BackupSettings
---@field before_change boolean
---@field compress "zstd"?
---@field continuous number|false|nil  seconds between chunks of the WAL archive
---@field decrypt string[]?
---@field encrypt string[]?
---@field every number  seconds
---@field keep BackupKeep
---@field restore "manual"|"auto"
---@field test_restore number|false|nil  seconds between restore tests
---@field to BackupStore
---@field window number  seconds
---@class PolicyEtcd
---@field address string|function
---@field client_port integer
---@field connect_timeout number  seconds
---@field data_dir string|false
---@field extra table<string, string>
---@field http_port integer?
---@field image string?  of a container that runs etcd
---@field listen any
---@field name string|function|nil
---@field password_file string?
---@field peer_port integer
---@field peer_scheme "http"|"https"
---@field probe_timeout number  seconds
---@field scheme "http"|"https"
---@field tls PolicyTls
---@field token string|function
---@field user string?
---@field version string?
---@class PolicyTls
---@field auto boolean?
---@field ca string?
---@field cert string?
---@field client_auth boolean?
---@field issue IssueSettings?
---@field key string?
---@field peer_auto boolean?
---@field peer_ca string?
---@field peer_cert string?
---@field peer_client_auth boolean?
---@field peer_key string?
---@field probe_cert string?
---@field probe_key string?
---@field verify boolean
---@class IssueKeys
---@field ca_cert string
---@field ca_key string?
---@field command string[]?
---@field common_name string?
---@field dir string
---@field lifetime integer?  seconds; always set with ca_key
---@field names string[]?
---@class PolicyKeep
---@field defrag {min_free: number, min_size: integer}|false|nil
---@field house boolean
---@field interval number  seconds
---@field lease integer  seconds
---@field listen {address: string, port: integer}|false
---@field person "wait"|"exit"
---@field prefix string
---@field repair boolean?
---@field resize boolean?
---@field restart number[]  the initial and maximum backoff
---@field restart_hung number|false|nil  seconds
---@field rollout {timeout: number}|false|nil
---@field stop_timeout number  seconds
---@field verify number?  seconds between comparisons of hashes
-- End of the generated types.

---@alias Place string|fun(item: table, also: table, here: table): any  where a value stands: "network.1.ip", "ips[kind=private].address"
---@class provider.Question    of provider.json: one question of a look
---@field path string?         "/v1/servers"; {word} stands for here.word
---@field method string?       default GET
---@field query table<string, any>?
---@field body table?          sent as JSON
---@field items Place?         path of the list, or function(body, here, headers) returning the list, why it is incomplete, and why absence from it proves nothing
---@field next Place?          where the next page's address or token is; default: the Link header
---@field page string?         the parameter that takes that token
---@field optional boolean?    of a further question: where the answer may not be read, or is not there, it is false
---@class vsphere.Options      of vsphere {}; see docs/guides/vsphere.md
---@field server string?        HOST or HOST:PORT; `endpoint`, a URL, stands in its place
---@field endpoint string?
---@field user string
---@field password string?      or password_file
---@field password_file string?
---@field environment string?   what the machines have in common: values of their extra configuration,
---@field role string?
---@field keys {environment: string?, role: string?}?  which are called so there
---@field tags table<string, string>?  vSphere's own tags, names by category
---@field folder string?        an inventory path
---@field name string?          with * and ? as in a shell, or a Lua pattern that begins with ^
---@field network string?       of the address: a CIDR, or a name in vSphere
---@field ca string?            file with the authorities to trust
---@field thumbprint string?    of the certificate that is taken although nobody vouches for it
---@field insecure boolean?     any certificate is taken
---@field desired integer?      number of members
---@field self string?          this machine's name, uuid or address
---@field timeout number?       seconds for one answer, 30
---@field pause number?         seconds of the first pause at most, 0.2
---@class provider.json: provider.Question  a cloud for provider.json; see docs/guides/writing-a-provider.md
---@field endpoint string|fun(here: table): string
---@field machine {id: Place?, name: Place?, private_v4: Place?, private_v6: Place?, public_v4: Place?, public_v6: Place?, hostname: Place?, zone: Place?, region: Place?, state: Place?, launched: Place?, tags: Place?}
---@field states table<string, string>?  what the API's words stand for; any other is "unknown"
---@field what string?         for messages; default the endpoint's host
---@field headers table<string, string>?
---@field token_file string?
---@field token_variable string|string[]|nil
---@field token rest.TokenSource?
---@field header string[]?     how the token is sent, default { "Authorization", "Bearer %s" }
---@field select table<string, any>?  the part of the query that chooses the cluster's machines
---@field belongs (fun(item: table, also: table, here: table, selected: boolean): boolean, string?)?  the same choice made here; second, why not
---@field self string|table|nil  this machine's id or address; { url =, headers =, field = } of its metadata
---@field here (fun(deadline: number, part: boolean?): table|nil, string?, Code?)?  (waits) what must be known before anything is asked
---@field also table<string, provider.Question>?  further questions, asked at the same time
---@field search table[]?      queries that together list every instance; default: one request without `select`
---@field details (fun(items: table[], also: table, fetch: function): string?)?  sends follow-up requests with fetch { path =, query = }; returns why the list is incomplete
---@field tls Tls?             as for http.request
---@field expected (fun(also: table, here: table): string[])?  names of machines that must be listed
---@field doubt (fun(also: table, here: table): string?)?  why the list is not complete, if it is not
---@field former_volumes (fun(also: table, here: table): string[])?  for that field of the inventory
---@field scaled_away (fun(also: table, here: table, missing: Member[]): Id[])?  likewise
---@field desired integer|function|nil
---@field gone "dead"|"unknown"|nil  what it means that the API lists a machine no more
---@field lag number?          seconds that the API may trail the truth, default 15
---@field timeout number?      seconds of one question, default 30
---@field pause number?        seconds before a question is asked again, at most; default 0.2, doubled each time
---@field busy table<integer, boolean>?  further statuses after which a question is asked again
---@field ca string?           file with the authorities to trust

---@class Keys                 credentials of AWS
---@field access_key string
---@field secret_key string
---@field token string?
---@field expires integer?     Unix time
---@field source string        for messages: "the environment"
---@field stable boolean?      they may be used beyond their end where no others come
---@class AwsRequest           see lua/cloud/aws/api/request.lua
---@field service string       the signing name, such as "ecs"
---@field endpoint string?     URL, if the service does not have the usual host name
---@field region string?
---@field action string?       "DescribeInstances"
---@field version string?      of a Query API, such as "2010-05-15"
---@field target string?       of a JSON API, such as "DynamoDB_20120810.GetItem"
---@field params table?        of a Query or JSON API
---@field method string?       of REST, as all that follow
---@field path string?         encoded
---@field query table<string, string|number|boolean|string[]>?
---@field headers table<string, string>?
---@field body string?
---@field bucket string?
---@field credentials_file string?  S3 only, as is `profile`
---@field profile string?
---@field shape table?         of the answer, for xml.decode
---@field deadline number?     clock
---@field patience number?     seconds for one attempt; default 30
---@field expect integer[]?    statuses that are answers

-- The primitives -------------------------------------------------------------------------------

---@class core.task
local task = {}
---@return Task
function task.spawn(f, ...) end
--- (waits)
---@param seconds number
---@return true
function task.sleep(seconds) end
---@return number clock  seconds, monotonic
function task.now() end
---@return number now  Unix time with fractions
function task.time() end
---@return Event
function task.event() end
--- (waits) for the next HUP, INT or TERM.
---@return integer number, string name  15, "TERM"
function task.signal() end
--- Calls f(...) like pcall, and stops it after `seconds` of CPU time spent without waiting; may wait.
---@return boolean ok, any ...  results, or the message
function task.guard(seconds, f, ...) end
--- The same for what only computes: while it runs, fs.write, http.request and all else that changes, asks or waits
--- raises and names `what`.
---@param what string
---@return boolean ok, any ...  results, or the message
function task.pure(what, seconds, f, ...) end
---@return {tasks: integer, timers: integer, watches: integer, children: integer, transfers: integer} alive
function task.pending() end
---@class Task
local Task = {}
--- (waits)
---@return any ...  results of f | nil, message, code
function Task:join() end
--- Stops it where it waits and closes its <close> variables; joiners get nil, "cancelled", "cancelled".
function Task:cancel() end
---@class Event
local Event = {}
--- (waits)
function Event:wait() end
function Event:set() end

---@class core.http
local http = {}
--- (waits) One transfer; 4xx and 5xx are responses.  Redirects are off, protocols http and https.
--- The header `accept = {}` sends no Accept header.
---@param o {url: string, method: string?, headers: table<string,string|string[]>?, body: string?, sign: Signer?, timeout: number?, connect_timeout: number?, limit: integer?, tls: Tls?, proxy: boolean?, keep: boolean?, once: boolean?, socket: string?}  socket: the path, of any length, of a Unix socket to connect to instead of the URL's host
---@return {status: integer, headers: table<string,string>, body: string}|nil, string?, Code?
---@return string? detail  of a failure: "connected" for a timeout after connecting, or the thumbprint that a pin rejected
function http.request(o) end
--- A transfer whose body is read as it comes.  o as for request, but `timeout` is for the seconds in which nothing comes.
---@return HttpStream  to be closed; a <close> variable does it
function http.open(o) end
--- Like open, with HTTP/2: by prior knowledge for http, and for https if the server agrees.  Fails if libcurl lacks it.
---@return HttpStream|nil, string?, Code?
function http.open_http2(o) end
---@class HttpStream
local HttpStream = {}
--- (waits) What has come since, "" at the end, and the status of the response.
---@return string|nil bytes, integer|string status_or_message, Code?
function HttpStream:read() end
--- (waits) Like read, but returns only the number of bytes, which stay for Pipeline:feed.
---@return integer|nil bytes, integer|string status_or_message, Code?
function HttpStream:wait() end
--- Returns the headers and trailers received so far, with lower-case names.
---@return table<string,string>
function HttpStream:headers() end
function HttpStream:close() end
--- While it is held, a request with keep = true uses the connection that an earlier one with keep left.  Where that has
--- died meanwhile, the request is sent once more: keep is for what may be asked twice. With once = true it fails instead.
---@return Hold  a <close> variable lets it go
function http.hold() end
--- Closes the kept connections, each once no request is using it.
function http.disconnect() end
---@class Hold
--- From now on requests to that host and port connect to the address, whatever the name stands for; certificates are
--- still for the name. An empty address undoes that.
---@param host string
---@param port integer
---@param address string
function http.lead(host, port, address) end
---@class Tls
---@field ca string?    file; default the system's hashed directory
---@field cert string?  file
---@field key string?   file
---@field thumbprint string?  SHA-1 or SHA-256 of the only certificate that is taken, "AA:BB:..."; nothing else is verified then
---@field verify boolean?  default true

---@class Signer
---@field service string
---@field region string
---@field access_key string
---@field secret_key string
---@field token string?       of temporary keys
---@field time number?        Unix time; default now
---@field normalize boolean?  whether the service takes dots out of the path, and decodes it twice; default all but s3
---@field sign_body boolean?  whether the digest of the body is a header too; default s3 alone

---@class core.sigv4
local sigv4 = {}
--- The headers that sign a request: AWS Signature Version 4.  o is a Signer, its time given, with the request in it.
---@param o {method: string?, url: string, headers: table<string,string|string[]>?, body: string?}
---@return table<string, string>
function sigv4.sign(o) end
--- What is signed, for specs.
---@return string request, string to_sign
function sigv4.canonical(o) end

---@class core.serve
local serve = {}
--- Answers fixed bodies on fixed paths of one address until closed; everything else is 404.  tls.auto: with a certificate made for this server, by nobody.
--- whole: a body is the whole answer, its head included, whatever the method; nothing is added.
--- web: for browsers and monitors: HEAD is answered as well, and what follows a ? is not heeded.
---@param o {address: string, port: integer, bodies: table<string,string>, whole: boolean?, web: boolean?, tls: {cert: string, key: string, ca: string?}|{auto: true}?}
---@return Server|nil, string?, Code?
function serve.listen(o) end
---@class Server
local Server = {}
---@param path string
---@param body string|nil  nil: 404 again
---@param type string?    "application/json"
---@param status string?  "200 OK"
function Server:set(path, body, type, status) end
--- Closes the port and every connection; closing twice does nothing.
function Server:close() end

---@class core.etcd
local etcd = {}
---@class Target
---@field key string
---@field name string?       whom the roll call must name here
---@field peer_url string
---@field client_url string?
---@field hurried boolean?    it gets an eighth of the times
---@field brief boolean?      its client port alone is asked, for its health and then its list
---@field healthy boolean?    its health was true a moment ago: only the list is asked for
--- (waits) Asks every target on both ports, and the members learnt on the way, all at once.
---@param o {targets: Target[], tls: Tls?, peer_tls: Tls?, authorization: string?, connect_timeout: number?, timeout: number?, learn: boolean?, except: string[]?, peer_optional: boolean?}  except: peer URLs of which no member is learnt; peer_optional: the client port alone is enough for a verdict
---@return Probe[]  in the order of the targets, learnt ones after them
function etcd.probe(o) end
--- (waits) One GET /members on each peer port and one GET /health on each client port, all at once, nothing else.
---@param o {targets: Target[], peer_tls: Tls?, connect_timeout: number?, timeout: number?}
---@return {key: string, peer_url: string, cluster_id: Id?, members: Member[]?, healthy: boolean, code: Code?, why: string?}[]
function etcd.lists(o) end
--- (waits) One GET /bootstrap on each peer port: the roll call's question.
---@param o {targets: Target[], peer_tls: Tls?, connect_timeout: number?, timeout: number?}
---@return {key: string, name: string?, answer: Answer?, code: Code?, why: string?, sent: number, at: number}[]
function etcd.ask(o) end
--- The ids that etcd computes for a founding list and a token (etcd 2.0 to 3.7: server/etcdserver/api/membership).
---@param list Founder[]
---@param token string
---@return Id cluster_id, Id[] member_ids  in the order of the list
function etcd.identify(list, token) end
--- The id of the cluster that the members with these ids, in any order, founded.
---@param member_ids Id[]
---@return Id cluster_id
function etcd.founded(member_ids) end
---@param id Id
---@return string hex  as etcd prints it, no padding
function etcd.hex(id) end
---@param hex string
---@return Id|nil, string?, Code?
function etcd.decimal(hex) end

---@class core.gate
local gate = {}
--- Everything that a plan can ask for; reconcile/apply/actions.lua has a row for each.  policy: a policy may propose it.
---@return {name: string, member: boolean, changes: boolean, policy: boolean}[]
function gate.actions() end
--- Facts and plan pass every rule, or the first that refuses is named.  overrides[rule] = true skips a rule that may be skipped.
---@param facts Facts
---@param plan Plan
---@param overrides table<string, boolean>?
---@return Permit|nil, string?, string?, true?  permit | nil, message, rule, standalone (see Refusal)
function gate.check(facts, plan, overrides) end
--- The rules in their order; `actions`: for which they are asked.
---@return {name: string, override: boolean, actions: table<string, boolean>}[]
function gate.rules() end
--- Seconds that the rules and the decision table share: how old a list may be that a cluster is founded on, how long all
--- others must refuse connections for found = "refused", how long a learner may take until its first start before anybody
--- removes it, and for how long its own machine still starts it.
---@return {fresh: integer, refusing: integer, unstarted: integer, promised: integer}
function gate.seconds() end
--- Returns the evidence that makes the rule previous-cluster refuse a bootstrap, or nil if there is none.
---@param facts Facts
---@return {evidence: string, advice: string, steps: string[]}?
function gate.previous_cluster(facts) end
--- Returns the cluster that replaced the one of this node's data, whether it has had quorum, and whether the local etcd
--- may still be electing a leader.
---@param facts Facts
---@return Id?, boolean, boolean
function gate.successor(facts) end
--- Returns the successors beside which this node's cluster has had quorum, and a related cluster that has quorum.
---@param facts Facts
---@return Id[], Id?
function gate.forks(facts) end
--- Returns whether restores or recoveries connect two clusters.
---@param facts Facts
---@param one Id
---@param other Id
---@return boolean
function gate.related(facts, one, other) end
--- Returns whether the member's instance is proven dead, whether its absence would prove that, and the name of the
--- instance that has taken its place.
---@param facts {inventory: Inventory, cluster: Cluster?}
---@param member {name: string, peer_urls: string[]?}
---@return {gone: boolean, exhaustive: boolean, renamed: string?}
function gate.liveness(facts, member) end
--- Returns the instances that may be the member's under another name.
---@param facts Facts
---@param member Member
---@return Instance[]
function gate.unmatched(facts, member) end
--- Returns why the rule restore would refuse to restore `facts.restore.backup`.
---@param facts Facts
---@return string?
function gate.restore_blocked(facts) end

---Returns why the rule foreign-cluster would refuse to add this node, or nil.
---@param facts Facts
---@return string? message, string? fault, string? advice, string[]? steps  the whole, its two parts, and the advice as a list
function gate.foreign_cluster(facts) end

---@class core.net
local net = {}
--- Parses http, https, host names, IPv4, [IPv6]; refuses userinfo, a path other than "/", query, fragment, ports outside 1..65535.
---@param text string
---@return {scheme: string, host: string, port: integer, url: string}|nil, string?, Code?  url canonical (RFC 5952, lower case, no trailing slash, port written)
function net.url(text) end
---@param scheme string
---@param host string
---@param port integer
---@return string url  canonical
function net.join(scheme, host, port) end
--- Equality as parsed; text that does not parse equals nothing but itself.
---@return boolean
function net.same(url, other) end
--- An IP address in canonical form.
---@return string|nil, integer|string|nil family  4 or 6 | nil, message, code
function net.address(text) end
---@return boolean|nil, string?, Code?
function net.inside(address, cidr) end
--- (waits) Begins a TCP connection to an IP address, and resets it before the server accepts it.
---@param address string
---@param port integer
---@param timeout number
---@return number|nil seconds, string?, Code?  the round-trip time, as the kernel has measured it
function net.handshake(address, port, timeout) end
--- (waits) What the system's resolver says of a host name, /etc/hosts heeded.
---@return string[]|nil, string?, Code?  canonical addresses
function net.resolve(host) end
---@return string[]  canonical addresses of the local interfaces
function net.interfaces() end
--- The local address from which connections to an IP address leave, according to the routing table.
---@param address string
---@return string|nil, string?, Code?
function net.source(address) end

---@class core.json
---@field null lightuserdata
local json = {}
--- Strict RFC 8259; integers of 64 bits are integers, larger ones decimal strings; depth at most 64 (or `depth`).
---@return any|nil, string?, Code?
function json.decode(text, depth) end
--- One line, keys sorted; a list() that is empty is [].
---@return string
function json.encode(value) end
--- Marks a table as a list and returns it.
function json.list(t) end

---@alias seam.Handler fun(name: string, primitive: function, ...: any): ...  `name` is, for example, "http.request"
---@class core.seam
local seam = {}
--- Sets or removes the handler, which is called instead of every primitive that is routed through the seam.
---@param handler seam.Handler?
function seam.handle(handler) end
--- Calls a Lua function through the seam, like a primitive.
---@param name string
---@param f function
---@return any ...
function seam.call(name, f, ...) end
--- Returns whether the caller runs under task.pure.
---@return boolean
function seam.pure() end
--- Returns how many calls task.pure has refused so far.
---@return integer
function seam.refusals() end

---@class core.libraries
local libraries = {}
--- Returns the version of each linked library, by name.
---@return table<string, string>
function libraries.versions() end

---@alias Shape true|table<string, Shape>|Shape[]  the text of an element; an element, with the fields that are wanted; { shape }: it repeats; { true, name = shape }: an element with such fields, or the text of one that has none of them
---@class core.xml
local xml = {}
--- Reads a whole document, and of that only what the shape names, the document's own element first: { Answer = { item = { { id = true } } } }
--- makes { Answer = { item = { { id = "1" }, ... } } }.  Elements match without their prefix.  `["@name"] = true` selects an attribute,
--- with its prefix if it has one, and `["#text"] = true` the element's own text.  Where an element is, so are the lists that its
--- shape names, if empty; what is absent is nil; what comes twice and is no list is an error.  No DOCTYPE, depth at most 64.
---@param text string
---@param shape table<string, Shape>
---@return table|nil, string?, Code?
function xml.decode(text, shape) end
--- For text between tags and in attributes; raises on bytes that no XML can have.
---@return string
function xml.escape(text) end

---@class core.yaml
local yaml = {}
--- Reads one YAML 1.1 document. Keys, booleans and dates stay strings; null is json.null; aliases share their tables.
---@param text string
---@return any|nil, string?, Code?
function yaml.decode(text) end

---@class core.dns
local dns = {}
--- (waits) One question by c-ares: to the name servers of resolv.conf, or to `server`, "ADDRESS" or "ADDRESS:PORT".  The name is
--- taken as it is, without search domains; `type` is the number of a type of record.  That there is no such name or record
--- is an answer; SERVFAIL and silence are failures.  timeout: 5 s.
---@param o {name: string, type: integer, server: string?, timeout: number?}
---@return string|nil message, string?, Code?  dns.message reads it
function dns.query(o) end
--- (waits) A whole message to a name server over TCP, as it is, and what that answers.  port: 53; timeout: 5 s.
---@param o {address: string, port: integer?, message: string, timeout: number?}
---@return string|nil message, string?, Code?
function dns.exchange(o) end

---@class core.crypto
local crypto = {}
---@return string digest  raw bytes
function crypto.sha1(s) end
--- Like md5, but incremental.
---@return Digest|nil, string?, Code?
function crypto.md5_digest() end
---@return string digest
function crypto.sha256(s) end
--- SHA-256 of what comes in parts.
---@return Digest
function crypto.digest() end
---@class Digest
local Digest = {}
---@param s string
function Digest:add(s) end
---@return string digest  of all that was added until now
function Digest:value() end
---@param key string
---@param name "sha256"|"sha512"|nil  default "sha256"
---@return string digest
function crypto.hmac(key, s, name) end
---@return string
function crypto.hex(s) end
---@return string
function crypto.base64(s) end
---@return string|nil, string?, Code?
function crypto.unbase64(s) end
--- Whether a password has this bcrypt hash. A cost above 15 is an error, because it would block for too long.
---@param password string
---@param hash string
---@return boolean?, string?, Code?
function crypto.bcrypt_matches(password, hash) end
---@param n integer bytes
---@return string
function crypto.random(n) end
--- The first certificate of a PEM text. `lacks` is the first of "serverAuth" and "clientAuth" that its extended key
--- usage excludes. The times are Unix times.
---@param pem string
---@return {subject: string, names: string[], not_before: integer, not_after: integer, lacks: string?}|nil, string?, Code?
function crypto.certificate(pem) end
--- Whether a key, both PEM, is the one of the first certificate.
---@return boolean|nil, string?, Code?
function crypto.matches(certificate, key) end
--- RS256 or PS256 of RFC 7518: SHA-256, signed by an RSA key in PEM that has no password.
---@param key string
---@param s string
---@param algorithm "RS256"|"PS256"|nil
---@return string|nil, string?, Code?  signature, raw bytes
function crypto.sign(key, s, algorithm) end

---@class core.fs
local fs = {}
---@param limit integer?  bytes, default 16 MiB; longer is an error
---@param o {user: User?, author: boolean?}?  for root. user: read with that user's rights. author: also return who else may have written the file
---@return string|nil, any, Code?
function fs.read(path, limit, o) end
--- Returns the absolute path of the working directory.
---@return string|nil, string?, Code?
function fs.cwd() end
--- Atomic: temporary file beside it, fsync, rename, fsync of the directory.  o = {mode=0644 octal string "0644", owner="user[:group]" or {uid=,gid=}}; default mode 0644.
--- With o.inherit, root gives the file the owner of its directory, as fs.append and fs.lock always do.
---@return true|nil, string?, Code?
function fs.write(path, data, o) end
--- Whether write would go well, as far as can be told: all of it but the last step, and nothing is left behind.
--- o.room: bytes that must be free on that file system as well.
---@return true|nil, string?, Code?
function fs.rehearse(path, data, o) end
--- Removes the temporary files that writers which were killed have left beside a file; those of writers at work stay.
---@return true|nil, string?, Code?
function fs.sweep(path) end
--- Whether a file, or what a link leads to, has the mode and the owner that write would give it; o as there.
---@return boolean|nil, string?, Code?
function fs.fits(path, o) end
--- Like write, but only if nothing has that name, else "conflict": a finished, flushed file is linked there, so that of many who do it at once, on NFS too, one does.
---@return true|nil, string?, Code?
function fs.create(path, data, o) end
--- Makes a directory and its parents, each new one fsynced into its parent.  o as in write, default mode 0755.
---@return true|nil, string?, Code?
function fs.mkdir(path, o) end
--- Renames and fsyncs both directories; refuses to replace.
---@return true|nil, string?, Code?
function fs.rename(from, to) end
--- Puts bytes at the end of a file and fsyncs it; one that is missing is made, mode 0600.
---@return true|nil, string?, Code?
function fs.append(path, data) end
--- Removes a file (not a directory) and fsyncs its directory; missing is fine.
---@return true|nil, string?, Code?
function fs.remove(path) end
--- Removes an empty directory durably. A missing one is no error.
---@return true|nil, string?, Code?
function fs.rmdir(path) end
--- Flushes a file or a directory to the disk.
---@return true|nil, string?, Code?
function fs.sync(path) end
--- Writes and flushes 4 KiB to an unnamed file (O_TMPFILE) in a directory. Returns false if the file system has no such
--- files. On a frozen file system it blocks and cannot be killed, so call it in a child process.
---@return boolean|nil, string?, Code?
function fs.test_write(directory) end
--- The absolute path of an existing file, without symbolic links.
---@return string|nil, string?, Code?
function fs.realpath(path) end
--- Free bytes on the file system of a path, without those reserved for root; math.maxinteger if it has no size.
---@return integer|nil, string?, Code?
function fs.available(path) end
--- Free inodes on the file system of a path; math.maxinteger if it does not count them.
---@return integer|nil, string?, Code?
function fs.inodes(path) end
--- Names in a directory, sorted, without . and ..
---@return string[]|nil, string?, Code?
function fs.list(path) end
--- A link itself, unless o.follow.
---@param o {follow: boolean?}?
---@return {type: "file"|"directory"|"link"|"other", size: integer, mode: integer, uid: integer, gid: integer, inode: integer, device: integer, links: integer, mtime: number}|nil, string?, Code?
function fs.stat(path, o) end
--- An exclusive lock (flock) on a file that is made if missing (0600); "conflict" when another process holds it.  Released by close or with the process.
---@return Lock|nil, string?, Code?
function fs.lock(path) end
--- Whether some other process holds an exclusive flock on an existing file; others who ask are not seen.
---@return boolean|nil, string?, Code?
function fs.locked(path) end
---@class Lock
local Lock = {}
function Lock:close() end

---@class core.option
local option = {}
--- Returns the edit distance of two names, counting a transposition as one edit.
---@param a string
---@param b string
---@return integer
function option.distance(a, b) end

---@class core.embed
local embed = {}
--- Compiles a module that is built into the binary; returns a message if there is none.
---@param name string
---@return function|string chunk, string? path
function embed.load(name) end
--- Returns the names of the built-in modules that start with `prefix`.
---@param prefix string
---@return string[]
function embed.names(prefix) end
--- Returns a module's source. Only editable scripts keep their comments and indentation.
---@param name string
---@return string?
function embed.source(name) end

---@alias User {uid: integer, gid: integer}  another user than root; uid 65534 stands for any member of the group
---@alias Pin userdata  holds a descriptor until it is closed
---@alias OpenMode "r"|"r+"|"w+x"|"a"

---@class core.privilege
local privilege = {}
--- Like io.open, but root follows another user's link only with that user's rights, as in core.fs. A new file is 0600.
---@param mode OpenMode?
---@return file*|nil, string?, Code?
function privilege.open(path, mode) end
--- Opens a file or directory for another program. Returns a path to it that no other user can redirect while the pin
--- is open. If `path` is such a path already, it is returned whether or not it exists.
---@param mode OpenMode?
---@return Pin|nil, string, Code?
function privilege.pin(path, mode) end
--- For root, returns another user who can change a file or a component of its path. The file need not exist.
---@return User?
function privilege.writer(path) end
--- Creates a symbolic link, without flushing its directory.
---@return true|nil, string?, Code?
function privilege.symlink(target, path) end
--- Returns the target of a symbolic link that root owns, and nil for anything else.
---@return string?
function privilege.readlink(path) end
--- Makes this process that user for good. Its children inherit only the variables that etcd uses.
---@param user User
---@return true|nil, string?, Code?
function privilege.drop(user) end

---@class core.pipe
local pipe = {}
--- Creates a non-blocking pipe.  The second result is its path, for `stdin` or `stdout` of proc.spawn.
---@return Pipe|nil, string, Code?
function pipe.open() end
--- Copies standard input to a new file, 0600, and flushes it.  Blocks, so call it in a child process.
---@param cache boolean?  leave the file in the page cache
---@return true|nil, string?, Code?
function pipe.from_stdin(path, cache) end
--- Copies a file to standard output, starting at `offset`.  Blocks, so call it in a child process.
---@return true|nil, string?, Code?
function pipe.to_stdout(path, offset) end
---@class Pipe
local Pipe = {}
--- Returns the number of bytes in the pipe.
---@return integer|nil, string?, Code?
function Pipe:unread() end
--- (waits) Until the pipe is ready.
---@param direction "read"|"write"
---@return true|nil, string?, Code?
function Pipe:wait(direction) end
--- Closes this process's write end.
function Pipe:shutdown() end

---@class core.x509  arguments and results are PEM
local x509 = {}
--- Generates an ECDSA P-256 key.
---@return string|nil, string?, Code?
function x509.key() end
--- Creates a signing request.
---@param hosts string[]  DNS names and IP addresses
---@param common_name string?
---@param role "node"|"client"|"ca"|nil  "node", the default, allows server and client authentication
---@return string|nil, string?, Code?
function x509.request(key, hosts, common_name, role) end
--- Signs a request with all its extensions, so pass only one made by x509.request.
---@param ca string?  certificates, one of which belongs to `key`; nil to self-sign
---@return string|nil, string?, Code?
function x509.sign(request, key, ca, not_before, not_after) end
--- Verifies a chain, leaf first, for server and client authentication.
---@param role "node"|"client"|"any"|nil  "client": for client authentication only; "any": whatever it allows
---@return {pem: string, not_after: integer}|nil, string?, Code?  the chain without its root, and the earliest expiry
function x509.verify(chain, ca, time, role) end
--- Returns the CA certificates whose signatures link a chain's leaf to `ca`, from its issuer to the trusted one. They
--- need not be valid, or allowed to sign; among several candidates, one that is valid at `time` is preferred.
---@return Issuer[]|nil, string?, Code?
function x509.issuers(chain, ca, time) end

---@class Issuer  A usage is true if the certificate has it, or has no extension of that kind.
---@field pem string
---@field ca boolean  it has the basic constraint CA:TRUE
---@field version_1 boolean  that version has no extensions
---@field root boolean  it is self-signed
---@field keyCertSign boolean
---@field serverAuth boolean
---@field clientAuth boolean
---@field anyExtendedKeyUsage boolean
---@field path_length integer?

---@class core.stream  util.stream adds the waiting
local stream = {}
---@return Pipeline
function stream.pipeline() end
---@alias StageName
---| "grpc"  extracts the snapshot from the body of a Maintenance/Snapshot call
---| "sha256"  hashes
---| "checksum"  hashes, and fails unless the data ends with the SHA-256 of the rest
---| "compress"  zstd
---| "decompress"
---@class Pipeline  input, stages, and a buffer of output
local Pipeline = {}
--- Appends a stage.  Buffered output becomes its first input.
---@param name StageName
function Pipeline:add(name) end
--- Buffers output.  Returns its size, which is below `size` only at the end, or false if input is needed first.
---@return integer|false|nil, string?, Code?
function Pipeline:run(size) end
--- Supplies the input that `run` asked for, and returns its size: 0 if none is ready, nil at the end of a pipe.
---@param source string|Pipe|HttpStream
---@return integer|nil, string?, Code?
function Pipeline:feed(source) end
--- Ends the input, when `run` has asked for more.
function Pipeline:finish() end
--- Returns up to `size` buffered bytes, without removing them.
---@return string
function Pipeline:peek(size) end
--- Removes up to `size` buffered bytes.
function Pipeline:drop(size) end
--- Moves as many buffered bytes into the pipe as fit, and returns how many are left.
---@param pipe Pipe
---@return integer|nil, string?, Code?
function Pipeline:write(pipe) end
--- Returns the SHA-256 and size of a hashing stage's input, once that has ended.  Also works after `close`.
---@param name "sha256"|"checksum"
---@return string?, integer?
function Pipeline:digest(name) end
function Pipeline:close() end

---@class core.wal
local wal = {}
--- How far the segments of a log, oldest first, are sound: to that byte of that segment.  With `why`, a record there keeps every etcd from 3.4 to 3.7 from starting; what etcd repairs itself is no reason.
--- Up to there it says: term and index of the last entry, the last commit that it knows of, its snapshots as "TERM-INDEX" (16 hexadecimal digits each) in their order, and whether there are metadata.
--- `base` is the index of the last committed snapshot that came from a restore or from the leader, and `restored` that
--- of the restore's.
--- `v2` is the last entry with a request of etcd's second API, `v2_asked` the last one that does not tell of a member or of the version.
---@param paths string[]
---@return {segment: integer, offset: integer, why: string?, term: integer?, index: integer?, committed: integer?, base: integer?, restored: integer?, v2: integer?, v2_asked: integer?, snapshots: string[], metadata: boolean}|nil, string?, Code?
function wal.sound(paths) end
--- Returns whether an etcd has locked a segment.
---@param path string
---@return boolean?, string?, Code?
function wal.locked(path) end
--- The records that a segment begins with, by etcd's types (1 metadata, 2 entry, 4 sum, 5 snapshot; 3, state, only as the first), their sums not heeded.  The last is an entry without data where the log was used: it holds more than what etcd makes of a founding list.
--- That entry has `snapshot` if it stands for a snapshot record.
---@param path string
---@return {type: integer, data: string, snapshot: true?}[]|nil, string?, Code?
function wal.records(path) end
--- CRC-32C.
---@param previous integer?  the checksum of the preceding bytes
---@return integer
function wal.sum(text, previous) end
--- Returns a reader of consecutive segments, which etcd may be writing to.
---@return WalReader
function wal.reader() end
---@class WalReader
local WalReader = {}
--- Opens a segment. With the same path as before, the position is kept; with another, the checksum chain continues at its start. After a failure the previous file stays open.
---@param path string
---@return true|nil, string?, Code?
function WalReader:open(path) end
--- Reads valid records until at least `limit` bytes are consumed. The position never passes an invalid record. Fails with "missing" if the last record read is no longer in the file.
---@param limit integer
---@return WalBatch|nil, string?, Code?
function WalReader:read(limit) end
function WalReader:close() end
---@class WalBatch
---@field [integer] {index: integer?, term: integer?, data: string?, commit: integer?, snapshot: integer?}  an entry has `index`, a HardState `commit`, a snapshot record `snapshot` (its index)
---@field bytes integer  consumed by this call
---@field offset integer  of the next record
---@field why string?  what is wrong with that record
---@field malformed boolean  its checksum is valid but its content is not, so it is no torn write

---@class core.proc
local proc = {}
--- o.env adds to the environment (false removes); o.stdin "null"(default)|"inherit"; o.stdout, o.stderr "inherit"(default)|"null"|"pipe"|"memory"|PATH; o.limit of captured bytes each.
--- With o.kept it has a session of its own, which all signals go to, and gets TERM when this process ends, however that ends.
---@param o {[integer]: string, env: table<string,string|false>?, stdin: string?, stdout: string?, stderr: string?, limit: integer?, dir: string?, kept: boolean?}
---@return Child|nil, string?, Code?
function proc.spawn(o) end
--- (waits) Spawns, captures stdout and stderr, kills it (whole process group) after `timeout` seconds.
--- More than `limit` bytes of stdout are an error; of stderr so many are kept.  A function in the place of the words is
--- called in the child, where it cannot wait; the text that it returns is the child's stdout, an error its stderr.
---@param o {[integer]: string|function, timeout: number?, env: table?, limit: integer?, input: string?, user: User?}  input: its stdin. user: as whom root runs it
---@return {status: integer?, signal: integer?, stdout: string, stderr: string}|nil, string?, Code?
function proc.run(o) end
--- Replaces this process; returns only when that failed.
---@param argv string[]
---@param env table<string,string|false>?  added to the environment
---@return nil, string, Code
function proc.exec(argv, env) end
--- Ignores USR1, USR2, ALRM, VTALRM, PROF, IO, PWR and the real-time signals. Children do not inherit this.
function proc.ignore_stray_signals() end
--- Tells the service manager, as sd_notify(3) does: "READY=1\nSTATUS=well".  false: there is none that wants to know.
---@param text string
---@return boolean|nil, string?, Code?
function proc.notify(text) end
---@return integer
function proc.pid() end
---@return integer  the user whose rights this process has
function proc.uid() end
---@param fd integer
---@return boolean
function proc.isatty(fd) end

---Returns the width of a terminal, or nil if the descriptor is none, or has no size.
---@param fd integer
---@return integer?
function proc.columns(fd) end
---@return string, string  this program's version, "0.1.0"; the directory of what `make install` puts beside it
function proc.version() end
---@class Child
---@field pid integer
local Child = {}
--- (waits)
---@return {status: integer?, signal: integer?, stdout: string, stderr: string}
function Child:wait() end
---@param signal integer|string|nil  default "TERM"
---@return true|nil, string?, Code?
function Child:kill(signal) end
--- Passes on to our standard error what that takes at once of the output "memory"; what it does not take waits, and never holds the child up.
---@return boolean  whether it was all
function Child:pass() end
--- The last 64 KiB of the output "memory".
---@return string
function Child:tail() end

---@class core.log
local log = {}
---@param o {level: string?, format: string?}
function log.setup(o) end
function log.debug(message) end
function log.info(message) end
function log.warn(message) end
function log.error(message) end
--- The number of warnings so far, including those that the level hides.
---@return integer
function log.warnings() end
--- From now on this value is printed as [secret], wherever it stands.
function log.secret(value) end
--- The text with secrets and userinfo of URLs replaced.
---@return string
function log.redact(text) end
--- Writes control characters and invalid UTF-8 as \xNN.
---@return string
function log.escape(text) end
