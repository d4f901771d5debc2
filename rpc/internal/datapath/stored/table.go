package stored

import (
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The node types.
const (
	SessionType    = pb.NodeType_NODE_TYPE_SESSION
	PromptType     = pb.NodeType_NODE_TYPE_PROMPT
	ResponseType   = pb.NodeType_NODE_TYPE_RESPONSE
	ToolType       = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
	AgentType      = pb.NodeType_NODE_TYPE_AGENT
	TemplateType   = pb.NodeType_NODE_TYPE_TEMPLATE
	PromptHeadType = pb.NodeType_NODE_TYPE_PROMPT_HEAD
	MessageType    = pb.NodeType_NODE_TYPE_MESSAGE
	EntryType      = pb.NodeType_NODE_TYPE_CONTEXT_ENTRY
	ChunkType      = pb.NodeType_NODE_TYPE_CHUNK
	PendingType    = pb.NodeType_NODE_TYPE_PENDING
	MemoryType     = pb.NodeType_NODE_TYPE_MEMORY
	ForgottenType  = pb.NodeType_NODE_TYPE_FORGOTTEN
	CheckpointType = pb.NodeType_NODE_TYPE_CHECKPOINT
	BlobType       = pb.NodeType_NODE_TYPE_CHECKPOINT_BLOB
	SpanType       = pb.NodeType_NODE_TYPE_SPAN
	DocumentType   = pb.NodeType_NODE_TYPE_DOCUMENT
	ExtractionType = pb.NodeType_NODE_TYPE_EXTRACTION
	BudgetType     = pb.NodeType_NODE_TYPE_EXTRACTION_BUDGET
	MediaType      = pb.NodeType_NODE_TYPE_MEDIA
	ScoreType      = pb.NodeType_NODE_TYPE_SCORE
	QuarantineType = pb.NodeType_NODE_TYPE_QUARANTINE
	DatasetType    = pb.NodeType_NODE_TYPE_DATASET
	ItemType       = pb.NodeType_NODE_TYPE_DATASET_ITEM
	RunType        = pb.NodeType_NODE_TYPE_DATASET_RUN
	RunItemType    = pb.NodeType_NODE_TYPE_DATASET_RUN_ITEM
	RemnantsType   = pb.NodeType_NODE_TYPE_ARCHIVED_FACTS
	DailyTotalType = pb.NodeType_NODE_TYPE_DAILY_TOTAL
	FoldedType     = pb.NodeType_NODE_TYPE_FOLDED_DIGESTS
	DefinitionType = pb.NodeType_NODE_TYPE_SCORE_DEFINITION
	ScoreRuleType  = pb.NodeType_NODE_TYPE_SCORE_RULE
	AlertType      = pb.NodeType_NODE_TYPE_ALERT
	UndecidedType  = pb.NodeType_NODE_TYPE_UNDECIDED
	MarksType      = pb.NodeType_NODE_TYPE_REMOVAL_MARKS
)

// originIDs are the identifiers of a record that has an origin.
const originIDs = " recording.origin.{session_ids,source_ids,trace_id,call_ids} recording.{lost_keys,ownership.users}"

// kinds is the table. The rows leave out the identifiers that every node has: its ids, its writer, and the lists of its
// unstated fields, changed fields and attachments.
var kinds = []*Kind{{
	Type: SessionType, Owner: Session, Subjects: OfSession, Screening: Direct,
	Text:        paths("session.metadata"),
	Identifiers: paths("session.{id,written_by} recording.{lost_keys,thread} recording.rollover.{series_id,day,moved_from}"),
	Opaque:      paths("recording.{keys,session_keys,key_id}"),
	Searched: []NamedText{
		{"title", "session.metadata.title"}, {"session_key", "session.metadata." + SessionKeyMetadata},
	},
	SearchedOnRequest: true,
}, {
	Type: PromptType, Owner: Session, Subjects: OfSession, Screening: Direct,
	Text:        paths("prompt.content prompt.metadata.{model,tools_available,custom}"),
	Identifiers: paths("prompt.{id,session_id} recording.recalled.node_id"),
	Searched:    []NamedText{{"content", "prompt.content"}, {"file_names", "prompt.metadata.custom." + FileNamesMetadata}},
}, {
	Type: ResponseType, Owner: Session, Subjects: OfSession, Screening: Direct,
	Text: paths("response.content response.metadata.{model,finish_reason,custom} " +
		"recording.call.{labels.environment,labels.release,labels.tags,prompt_name,prompt_version,requested_model}"),
	Identifiers: paths("response.{id,prompt_id} recording.{tool_invocation_ids,outcome} " +
		"recording.call.{call_id,service,trace_id,span_id,agent_id,memory_ids,documents.node_id,service_tier,host,media.image_kind} " +
		"recording.call.{context.last_entry_id,parent_entry_id,tools_entry_id,parameters_entry_id,omitted}"),
	Opaque: paths("recording.keys recording.call.{reasoning,input_digest,output_digest,tools_order,parameters_order} " +
		"recording.call.sent.{tools,system,earlier,latest,turns} recording.call.reports.{question,answer,user}"),
	Searched: []NamedText{
		{"content", "response.content"}, {"error", "response.metadata.custom." + ErrorMetadata},
		{"file_names", "response.metadata.custom." + FileNamesMetadata},
	},
}, {
	Type: ToolType, Owner: Session, Subjects: OfSession, Screening: Direct,
	Text:        paths("tool_invocation.{tool_name,parameters,result,error,metadata}"),
	Identifiers: paths("tool_invocation.{id,response_id,status} recording.{tool_call_id,trace_id,span_id,recalled.node_id,outcome}"),
	Opaque:      paths("recording.{keys,result_digest,execution_digest}"),
	Searched: []NamedText{
		{"result", "tool_invocation.result"}, {"error", "tool_invocation.error"},
		{"parameters", "tool_invocation.parameters"}, {"tool_name", "tool_invocation.tool_name"},
		{"file_names", "tool_invocation.metadata." + FileNamesMetadata},
	},
}, {
	Type: AgentType, Owner: Shared, Subjects: NoSubjects, Screening: Direct,
	Text:        paths("agent.{name,role,capabilities,metadata}"),
	Identifiers: paths("agent.{id,status}"),
	Opaque:      paths("recording.keys"),
}, {
	Type: TemplateType, Owner: Shared, Subjects: NoSubjects, Screening: Direct,
	Text: paths("template.{name,template_text,metadata} " +
		"template.variables.{name,type_hint,default_value,validation_pattern,description} " +
		"recording.prompt_version.{config,commit_message}"),
	Identifiers: paths("template.{id,version}"),
	Opaque:      paths("recording.keys"),
	Searched:    []NamedText{{"template_text", "template.template_text"}, {"name", "template.name"}},
}, {
	Type: PromptHeadType, Owner: Standalone, Subjects: NoSubjects, Screening: EachText,
	Text:        paths("recording.prompt_head.{name,tags,labels.label,moves.label}"),
	Identifiers: paths("recording.prompt_head.{labels.written_by,moves.written_by}"),
	Opaque:      paths("recording.keys"),
}, {
	Type: MessageType, Owner: Session, Subjects: OfSession, Screening: EachText,
	Text:        paths("recording.{text,name}"),
	Identifiers: paths("recording.{role,recalled.node_id}"),
	Searched:    []NamedText{{"content", "recording.text"}}, SearchedOnRequest: true,
}, {
	Type: EntryType, Owner: Session, Subjects: OfSession, Screening: EachText,
	Identifiers: paths("recording.entry.{parent_id,node_id,role,tool_call_id,omitted}"),
	Opaque:      paths("recording.entry.{digest,order}"),
}, {
	Type: ChunkType, Owner: Session, Subjects: OfSession, Screening: Whole,
	Text: paths("recording.text"),
}, {
	Type: PendingType, Owner: Trace, Subjects: OfSession, Screening: Whole,
	Opaque: paths("recording.{keys,pending}"),
}, {
	Type: MemoryType, Owner: Standalone, Subjects: OwnAndSources, Screening: AsMemory,
	Text:        paths("recording.memory.{namespace,key,text,json,metadata}"),
	Identifiers: paths("recording.memory.{id,source_ids,session_ids,supersedes,superseded_by,warnings} recording.{lost_keys,ownership.users}"),
	Opaque:      paths("recording.{subject_digests,source_digests,ownership.reader_digests}"),
	Searched: []NamedText{
		{"content", "recording.memory.text"}, {"content", "recording.memory.json"}, {"key", "recording.memory.key"},
	},
}, {
	Type: ForgottenType, Owner: Standalone, Subjects: OwnAndSources, Screening: EachText,
	Text:        paths("recording.origin.metadata"),
	Identifiers: paths(originIDs),
	Opaque:      paths("recording.{forgotten.keys,subject_digests}"),
}, {
	Type: CheckpointType, Owner: Session, Subjects: OfSession, Screening: Unreadable,
	Identifiers: paths("recording.checkpoint.{thread,namespace,checkpoint_id,task_id,parent_id,run_id,caller_id,inherited}"),
	Opaque:      paths("recording.keys recording.checkpoint.{data,refs}"),
}, {
	Type: BlobType, Owner: Session, Subjects: OfSession, Screening: Unreadable,
	Opaque: paths("recording.keys recording.blob.{digest,data,refs}"),
}, {
	Type: SpanType, Owner: Session, Subjects: OfSession, Screening: EachText,
	Text: paths("recording.span.{name,error,input,output,attributes,json_attributes,warnings.message,agent,model} " +
		"recording.span.labels.{environment,release,tags}"),
	Identifiers: paths("recording.span.{trace_id,span_id,parent_span_id,scope_span_id,host,service,kind,warnings.reason,documents.node_id} " +
		"recording.span.{shared.base_id,outcome,sent_status}"),
	Opaque: paths("recording.keys recording.span.field_times"),
}, {
	Type: DocumentType, Owner: Session, Subjects: OfSession, Screening: EachText,
	Text:     paths("recording.text recording.document.{id,source}"),
	Opaque:   paths("recording.keys"),
	Searched: []NamedText{{"content", "recording.text"}, {"source", "recording.document.source"}, {"id", "recording.document.id"}},

	SearchedOnRequest: true,
}, {
	Type: MediaType, Owner: Standalone, Subjects: OwnAndSources, Screening: Unreadable,
	Identifiers: paths("recording.media.{media_id,content_type,trace_id}" + originIDs),
	Opaque:      paths("recording.keys recording.media.data"),
}, {
	Type: ExtractionType, Owner: Session, Subjects: OfSession, Screening: EachText,
	Identifiers: paths("recording.extraction.{messages.prompt_id,call_id}"),
	Opaque:      paths("recording.extraction.input_digest"),
}, {
	Type: DatasetType, Owner: Standalone, Subjects: NoSubjects, Screening: EachText,
	Text:        paths("recording.dataset.{description,metadata,input_schema,expected_output_schema}"),
	Identifiers: paths("recording.dataset.name"),
	Opaque:      paths("recording.keys"),
}, {
	Type: ItemType, Owner: Standalone, Subjects: OwnAndSources, Screening: EachText,
	Text:        paths("recording.dataset_item.{input,expected_output,metadata,variables} recording.origin.metadata"),
	Identifiers: paths("recording.dataset_item.{id,dataset_id,source_response_id,source_span_id}" + originIDs),
	Opaque:      paths("recording.{keys,subject_digests}"),
}, {
	Type: RunType, Owner: Standalone, Subjects: NoSubjects, Screening: EachText,
	Text:        paths("recording.dataset_run.{description,metadata}"),
	Identifiers: paths("recording.dataset_run.{id,dataset_id,name} recording.origin.source_ids"),
	Opaque:      paths("recording.keys"),
}, {
	Type: RunItemType, Owner: Standalone, Subjects: OwnAndSources, Screening: EachText, CopiedToCalls: true,
	Text:        paths("recording.dataset_run_item.{output,error,scores,score_reasons}"),
	Identifiers: paths("recording.dataset_run_item.{run_id,item_id,span_id}" + originIDs),
	Opaque:      paths("recording.{keys,subject_digests}"),
}, {
	Type: ScoreType, Owner: Standalone, Subjects: OwnAndSources, Screening: EachText,
	Text: paths("recording.score.{name,label,text,comment,source,metadata,environment} recording.origin.metadata"),
	Identifiers: paths("recording.score.{id,data_type,response_id,call_id,trace_id,span_id,run_id} " +
		"recording.score.{config_id,queue_id,written_by}" + originIDs),
	Opaque: paths("recording.{keys,subject_digests}"),
}, {
	Type: QuarantineType, Owner: Standalone, Subjects: NoSubjects, Screening: EachText,
	Text:        paths("recording.quarantine.{source,reason}"),
	Identifiers: paths("recording.quarantine.{node_id,quarantine_id,reached_ids}"),
	Opaque:      paths("recording.keys recording.quarantine.document_digest"),
}, {
	Type: RemnantsType, Owner: Server, Subjects: OfSession, Screening: Whole,
	Identifiers: paths("recording.archived_facts.session_id recording.archived.{cache_cause,in_context,altered,asked_id,answer_id}"),
	Opaque:      paths("recording.archived_facts.data"),
}, {
	Type: DailyTotalType, Owner: Standalone, Subjects: NoSubjects, Screening: EachText,
	Identifiers: paths("recording.daily_total.{dimensions,counters}"),
	Opaque:      paths("recording.keys recording.daily_total.{durations,first_tokens}"),
}, {
	Type: FoldedType, Owner: Server, Subjects: NoSubjects, Screening: EachText,
	Opaque: paths("recording.folded_digests.keys"),
}, {
	Type: ScoreRuleType, Owner: Server, Subjects: OwnAndSources, Screening: EachText,
	Text: paths("recording.score_rule.selection recording.origin.metadata"),
	Identifiers: paths("recording.score_rule.{name,judge,model,checkpoint.finished} " +
		"recording.score_rule.checkpoint.status.{traces,currency,last_error,skip_reason}" + originIDs),
	Opaque: paths("recording.{keys,subject_digests} recording.score_rule.checkpoint.failed"),
}, {
	Type: AlertType, Owner: Server, Subjects: NoSubjects, Screening: EachText,
	Identifiers: paths("recording.alert.{measure,status,unsent}"),
	Opaque:      paths("recording.keys recording.alert.{topic_digest,group_digest}"),
}, {
	Type: UndecidedType, Owner: Server, Subjects: NoSubjects, Screening: EachText,
	Identifiers: paths("recording.undecided.{erasure_id,earlier_erasure_ids} recording.undecided.records.{id,session_id,kind,reason}"),
}, {
	Type: MarksType, Owner: Server, Subjects: NoSubjects, Screening: EachText,
	Opaque: paths("recording.removal_marks.keys"),
}, {
	Type: DefinitionType, Owner: Standalone, Subjects: NoSubjects, Screening: EachText,
	Text:        paths("recording.score_definition.{description,labels.label}"),
	Identifiers: paths("recording.score_definition.{name,direction,config_id,data_type}"),
	Opaque:      paths("recording.keys"),
}, {
	Type: BudgetType, Owner: Server, Subjects: NoSubjects, Screening: EachText,
	Opaque: paths("recording.keys"),
}}

// paths expands a list such as "a.b c.{d,e}".
func paths(list string) (all []string) {
	for _, item := range strings.Fields(list) {
		prefix, names, _ := strings.Cut(strings.TrimSuffix(item, "}"), "{")
		for name := range strings.SplitSeq(names, ",") {
			all = append(all, prefix+name)
		}
	}
	return all
}
