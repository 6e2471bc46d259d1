//! Registers a file with those that it needs, or only finds out whether that would work.

use protocol::sorted::SortedMap;
use registry::{ApiError, Client, Code, Detail, client::Stored, subject};
use schema::Schema;
use serde_json::{Value, json};

use super::{Files, SchemaError, as_clause, files::Source, transfer};
use crate::ToJson;

#[derive(Clone, Copy, Debug)]
pub struct Addition<'a> {
    /// As [`Client::qualified`] gives it.
    pub subject: &'a str,
    pub files: &'a Files,
    pub normalizes: bool,
}

/// The version that a file has.
#[derive(Clone, Debug)]
pub struct Added {
    pub stored: Stored,
    pub is_new: bool,
}

/// What `add` would do.
#[derive(Debug)]
pub enum Verdict {
    /// The subject has the schema, in this version.
    Known(Stored),
    Compatible,
    /// Who cannot read, and then each cause with what helps.
    Refused {
        subject: String,
        messages: Vec<String>,
    },
}

impl Verdict {
    /// The refusal in an error, if it is one of the schema.
    #[must_use]
    pub fn of(subject: &str, error: &SchemaError) -> Option<Self> {
        let SchemaError::Api(error) = error else { return None };
        match (&error.detail, error.code) {
            (Some(Detail::Incompatible { subject, reasons }), _) => {
                Some(Self::refused(subject, reasons.iter().flat_map(|reason| reason.lines())))
            }
            (_, Code::INCOMPATIBLE | Code::NOT_PERMITTED) => Some(Self::refused(subject, error.message.lines())),
            _ => None,
        }
    }

    fn refused<'a>(subject: &str, lines: impl Iterator<Item = &'a str>) -> Self {
        let mut messages = lines.map(str::to_owned).collect::<Vec<_>>();
        messages.iter_mut().take(1).for_each(|first| *first = as_clause(first));
        Self::Refused { subject: subject.to_owned(), messages }
    }
}

impl ToJson for Added {
    fn to_json(&self) -> Value {
        let Self { stored, is_new } = self;
        json!({ "subject": stored.subject(), "version": stored.version(), "id": stored.id(), "new": is_new })
    }
}

impl ToJson for Verdict {
    fn to_json(&self) -> Value {
        let (version, subject, messages) = match self {
            Self::Known(stored) => (Some(stored.version()), None, &[][..]),
            Self::Compatible => (None, None, &[][..]),
            Self::Refused { subject, messages } => (None, Some(subject), &messages[..]),
        };
        json!({ "compatible": subject.is_none(), "version": version, "refused_subject": subject, "messages": messages })
    }
}

impl Addition<'_> {
    /// References are in the context of the schema.
    fn subject_of(&self, source: &Source) -> String {
        match subject::split(self.subject).0 {
            _ if source.subject.is_empty() => self.subject.to_owned(),
            "" => source.subject.clone(),
            context => format!(":{context}:{}", source.subject),
        }
    }

    fn query(&self) -> Vec<(&str, &str)> {
        [("normalize", "true")].into_iter().filter(|_| self.normalizes).collect()
    }

    /// The body of the request for a source, after those that are `done`.
    async fn body(
        &self,
        client: &Client,
        source: &Source,
        done: &SortedMap<&str, Stored>,
    ) -> Result<Value, SchemaError> {
        let mut references = Vec::new();
        for one in &source.references {
            let known = done.get(one.subject.as_str());
            let subject = subject::qualified(subject::split(self.subject).0, &one.subject);
            let found = match one.version {
                // The registry says what is wrong with a version that it does not have.
                Some(version) => {
                    let found = client.find(&["subjects", &subject, "versions", &version.to_string()], &[]).await;
                    Stored(found.ok().flatten().unwrap_or_else(|| json!({ "version": version })))
                }
                None if let Some(known) = known => known.clone(),
                None => {
                    let found = client.find(&["subjects", &subject, "versions", "latest"], &[]).await?;
                    found.map(Stored).ok_or_else(|| {
                        let (why, helps) = match one.name.contains("://") {
                            true => ("is a URL that Milena does not fetch", "use a relative path, or add"),
                            false => ("was not found next to it", "add --include DIRECTORY, or"),
                        };
                        SchemaError::Input(format!(
                            "{} requires {}, which {why}, and the registry has no subject {subject}; {helps} \
                             --reference NAME=SUBJECT",
                            source.path.display(),
                            one.name
                        ))
                    })?
                }
            };
            // A reference cannot name an alias, and the answer has the subject behind it.
            let subject = match subject::split(found.subject()) {
                _ if ["", &subject].contains(&found.subject()) => one.subject.clone(),
                (context, name) if context == subject::split(self.subject).0 => name.to_owned(),
                ("", name) => format!(":.:{name}"),
                _ => found.subject().to_owned(),
            };
            references.push(json!({ "name": one.name, "subject": subject, "version": found.version() }));
        }
        Ok(json!({ "schemaType": self.files.format.key(), "schema": source.text, "references": references }))
    }

    async fn look_up(&self, client: &Client, subject: &str, body: &Value) -> Result<Option<Stored>, ApiError> {
        match client.call("POST", (&["subjects", subject], &self.query()), Some(body)).await {
            Err(error) if error.is_absent() => Ok(None),
            found => found.map(|found| Some(Stored(found))),
        }
    }

    async fn register(&self, client: &Client, added: &mut Vec<Added>) -> Result<(), SchemaError> {
        let mut done = SortedMap::new();
        for source in &self.files.sources {
            let (subject, body) = (self.subject_of(source), self.body(client, source, &done).await?);
            let registered = async {
                if let Some(stored) = self.look_up(client, &subject, &body).await? {
                    return Ok(Added { stored, is_new: false });
                }
                let path = ["subjects", &subject, "versions"];
                let mut answer = client.call("POST", (&path, &self.query()), Some(&body)).await?;
                answer.as_object_mut().map(|answer| answer.insert("subject".to_owned(), json!(subject)));
                // Older registries tell only the id, and a reference needs the subject behind an alias.
                let stored = match answer.get("version") {
                    Some(_) if source.subject.is_empty() => None,
                    _ => self.look_up(client, &subject, &body).await?,
                };
                Ok(Added { stored: stored.unwrap_or(Stored(answer)), is_new: true })
            };
            let one = registered.await.map_err(|error| in_file(source, error))?;
            done.insert(source.subject.as_str(), one.stored.clone());
            added.push(one);
        }
        Ok(())
    }

    /// A registry looks for references in the context behind an alias, where other schemas may have their names.
    async fn check_context(&self, client: &Client) -> Result<(), SchemaError> {
        let has_references = self.files.sources.iter().any(|source| !source.references.is_empty());
        for source in self.files.sources.iter().filter(|_| has_references) {
            let name = self.subject_of(source);
            let config = client.find(&["config", &name], &[]).await.ok().flatten().unwrap_or_default();
            let context = subject::split(&name).0;
            let meant = subject::qualified(context, config["alias"].as_str().unwrap_or_default());
            if subject::split(&meant).0 != context {
                let helps = match source.subject.is_empty() {
                    true => "specify that subject",
                    false => {
                        "add its file to another subject first, and specify that subject with --reference NAME=SUBJECT"
                    }
                };
                let why = "because a schema's references are resolved in its own context";
                return Err(SchemaError::Input(format!("{name} is an alias of {meant}; {helps}, {why}")));
            }
        }
        Ok(())
    }

    /// Registers the files, the first one last. `added` has those that are done, also after an error.
    ///
    /// # Errors
    /// One is refused. With the cluster's own registry, none is registered then.
    pub async fn add(&self, client: &Client, added: &mut Vec<Added>) -> Result<(), SchemaError> {
        self.check_context(client).await?;
        if self.files.sources.len() > 1 && !client.is_remote() {
            self.register(&client.scratch().await?, &mut Vec::new()).await?;
        }
        self.register(client, added).await
    }

    /// A copy of the registry with the files in it, and what they are there.
    async fn tried(&self, client: &Client) -> Result<(Client, Vec<Added>), SchemaError> {
        let (scratch, mut added) = (copy(client).await?, Vec::new());
        self.register(&scratch, &mut added).await.map(|()| (scratch, added))
    }

    /// # Errors
    /// A file is no schema, or the registry does not answer.
    pub async fn check(&self, client: &Client) -> Result<Verdict, SchemaError> {
        self.check_context(client).await?;
        if client.is_remote()
            && let Some(verdict) = self.ask(client).await?
        {
            return Ok(verdict);
        }
        match self.tried(client).await.map(|(_, mut added)| added.pop()) {
            Ok(Some(Added { stored, is_new: false })) => Ok(Verdict::Known(stored)),
            Ok(_) => Ok(Verdict::Compatible),
            Err(error) => Verdict::of(self.subject, &error).ok_or(error),
        }
    }

    /// Lets a remote registry judge. It cannot if a reference is new.
    async fn ask(&self, client: &Client) -> Result<Option<Verdict>, SchemaError> {
        let mut done = SortedMap::new();
        for source in &self.files.sources {
            let (subject, body) = (self.subject_of(source), self.body(client, source, &done).await?);
            match self.look_up(client, &subject, &body).await.map_err(|error| in_file(source, error))? {
                Some(stored) if source.subject.is_empty() => return Ok(Some(Verdict::Known(stored))),
                Some(stored) => _ = done.insert(source.subject.as_str(), stored),
                None if !source.subject.is_empty() => return Ok(None),
                None => {
                    // A registration goes by the mode of the subject behind an alias, unless the alias is in IMPORT.
                    let config = client.find(&["config", &subject], &[]).await.ok().flatten().unwrap_or_default();
                    let alias = config["alias"].as_str().filter(|alias| !alias.is_empty());
                    let meant = subject::qualified(subject::split(&subject).0, alias.unwrap_or(&subject));
                    for one in [Some(&meant), alias.map(|_| &subject)].into_iter().flatten() {
                        let mode = client.find(&["mode", one], &[("defaultToGlobal", "true")]).await?;
                        let refuses =
                            |mode: &&str| if *one == meant { *mode != "READWRITE" } else { *mode == "IMPORT" };
                        if let Some(mode) = mode.as_ref().and_then(|it| it["mode"].as_str()).filter(refuses) {
                            return Ok(Some(Verdict::refused(
                                &subject,
                                [&*format!("The subject is in {mode} mode")].into_iter(),
                            )));
                        }
                    }
                    let query = [&self.query()[..], &[("verbose", "true")]].concat();
                    let path = ["compatibility", "subjects", &subject, "versions"];
                    let answer = client.call("POST", (&path, &query), Some(&body)).await?;
                    let messages = answer["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
                    let messages = messages.map(|message| client.advice(message)).collect::<Vec<_>>();
                    return Ok(Some(match answer["is_compatible"] == true {
                        true => Verdict::Compatible,
                        false => Verdict::refused(&subject, messages.iter().map(String::as_str)),
                    }));
                }
            }
        }
        Ok(None)
    }

    /// The first file, parsed with its references.
    ///
    /// # Errors
    /// A file is no schema, or the registry does not answer.
    pub async fn parse(&self, client: &Client) -> Result<Schema, SchemaError> {
        let scratch = if self.files.sources.iter().all(|it| it.references.is_empty()) {
            client.scratch().await?
        } else {
            copy(client).await?
        };
        for source in &self.files.sources {
            let subject = self.subject_of(source);
            for scope in [&transfer::scope_of(&subject), &subject] {
                scratch.call("PUT", (&["mode", scope], &[]), Some(&json!({ "mode": "READWRITE" }))).await?;
            }
            scratch.call("PUT", (&["config", &subject], &[]), Some(&json!({ "compatibility": "NONE" }))).await?;
        }
        let (scratch, added) = self.tried(&scratch).await?;
        Ok(scratch.parse(&added[added.len() - 1].stored).await?)
    }
}

/// A registry in memory with all that another has, on which changes can be tried.
///
/// # Errors
/// The registry does not answer, or has what Milena does not support.
pub async fn copy(client: &Client) -> Result<Client, SchemaError> {
    let scratch = client.scratch().await?;
    if client.is_remote() {
        transfer::restore(&scratch, &transfer::export(client, &mut |_, _| {}).await?).await?;
    }
    Ok(scratch)
}

/// Lines and columns are those of a file.
fn in_file(source: &Source, error: ApiError) -> SchemaError {
    match error.code {
        Code::INVALID_SCHEMA => {
            let why = if let Some(Detail::InvalidSchema { reason }) = error.detail { reason } else { error.message };
            SchemaError::Input(format!("{}: {why}", source.path.display()))
        }
        _ => error.into(),
    }
}
