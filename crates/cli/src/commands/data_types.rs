//! The options with which `produce` and `consume` convert between text and binary types.

use clap::{
    Args,
    builder::{PossibleValuesParser, TypedValueParser},
};
use tools_common::{DataType, RecordTypes};

#[derive(Debug, Args)]
pub(super) struct DataTypes {
    /// The type of keys, in the binary format of Kafka's serializers; hex stands for any bytes
    #[arg(long, value_name = "TYPE", value_parser = data_type(), ignore_case = true)]
    pub(super) key_type: Option<DataType>,
    /// The type of values
    #[arg(long, value_name = "TYPE", value_parser = data_type(), ignore_case = true)]
    pub(super) value_type: Option<DataType>,
    /// The type of a header's value, such as attempt=int; may be repeated
    #[arg(long, value_name = "NAME=TYPE", value_parser = header_type)]
    header_type: Vec<(String, DataType)>,
}

impl DataTypes {
    pub(super) fn get(&self) -> RecordTypes {
        RecordTypes { key: self.key_type, value: self.value_type, headers: self.header_type.clone() }
    }
}

fn data_type() -> impl TypedValueParser<Value = DataType> {
    PossibleValuesParser::new(DataType::ALL.map(DataType::name)).try_map(|name| name.parse::<DataType>())
}

fn header_type(text: &str) -> Result<(String, DataType), String> {
    let (name, data_type) = text.rsplit_once('=').ok_or("expected NAME=TYPE, such as attempt=int")?;
    Ok((name.to_owned(), data_type.parse()?))
}
